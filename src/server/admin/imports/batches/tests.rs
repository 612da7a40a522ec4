//! How the rows of a file are grouped into batches.

use std::io;
use std::io::Read;

use portcullis_hash::Scram;
use serde_json::{Value, json};

use super::{Algorithm, Algorithms, Batch, ImportOptions, mpsc, read_batches};

/// A file that arrives in pieces of seven bytes, and ends with an error if it is broken.
pub(in crate::admin::imports) struct SlowFile {
    pub(in crate::admin::imports) rest: Vec<u8>,
    pub(in crate::admin::imports) is_broken: bool,
}

impl Read for SlowFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.rest.is_empty() && self.is_broken {
            return Err(io::Error::other("connection reset"));
        }
        let piece: Vec<u8> = self.rest.drain(..self.rest.len().min(buffer.len()).min(7)).collect();
        piece.as_slice().read(buffer)
    }
}

pub(in crate::admin::imports) fn batches_of(
    algorithm: Value,
    options: &ImportOptions,
    file: SlowFile,
) -> Result<Vec<Batch>, String> {
    let algorithm = match algorithm.as_str() {
        Some("scram") => Algorithm::Scram(Scram::default()),
        _ => Algorithm::parse(&algorithm).unwrap(),
    };
    let (sender, mut batches) = mpsc::channel(1000);
    let read = read_batches(
        Box::new(file),
        options,
        &Algorithms::new(options, algorithm).unwrap(),
        sender,
    );
    let batches = std::iter::from_fn(|| batches.try_recv().ok()).collect();
    read.map(|()| batches).map_err(|error| error.to_string())
}

/// First row, number of rows and duplicates of each batch of 2500 rows. Row 1 is repeated in row 2, and row 3 in row 2004.
fn batches_after(skip_rows: u64) -> Result<Vec<(u64, u64, usize)>, String> {
    let name = |row| match row {
        2 => 1,
        2004 => 3,
        row => row,
    };
    let rows: String = (1..=2500).map(|row| format!("user-{},x\n", name(row))).collect();
    let options = ImportOptions {
        skip_rows,
        ..ImportOptions::default()
    };
    let file = SlowFile {
        rest: format!("user_id,password\n{rows}").into_bytes(),
        is_broken: false,
    };
    let batches = batches_of(json!("sha256"), &options, file)?;
    assert!(
        batches
            .iter()
            .all(|batch| batch.replaces_earlier_rows != batch.duplicates.is_empty())
    );
    Ok(batches
        .iter()
        .filter(|batch| batch.rows > 0)
        .map(|batch| (batch.first_row, batch.rows, batch.duplicates.len()))
        .collect())
}

#[test]
fn an_import_that_skips_rows_has_the_same_batches_and_duplicates() {
    assert_eq!(
        batches_after(0).unwrap(),
        [(1, 1000, 1), (1001, 1000, 0), (2001, 500, 1)]
    );
    assert_eq!(batches_after(1000).unwrap(), [(1001, 1000, 0), (2001, 500, 1)]);
    assert_eq!(batches_after(2500).unwrap(), []);
    assert!(batches_after(2501).unwrap_err().contains("only 2500 rows"));
}

#[test]
fn all_or_nothing_passes_on_a_sound_file_or_its_bad_rows_alone() {
    let options = ImportOptions {
        all_or_nothing: true,
        ..ImportOptions::default()
    };
    for (last, expected) in [("bob,x", (2, 0, 0)), ("bob,", (0, 1, 1))] {
        let file = SlowFile {
            rest: format!("user_id,password\nann,x\n{last}\n").into_bytes(),
            is_broken: false,
        };
        let batches = batches_of(json!("sha256"), &options, file).unwrap();
        assert_eq!(
            (
                batches[0].users.len(),
                batches[0].bad_rows.len(),
                batches[0].withheld,
                batches.len()
            ),
            (expected.0, expected.1, expected.2, 1)
        );
    }
}

#[test]
fn all_or_nothing_does_not_blame_the_disk_for_a_failed_upload() {
    let options = ImportOptions {
        all_or_nothing: true,
        ..ImportOptions::default()
    };
    let file = SlowFile {
        rest: b"user_id,password\nann,x\n".to_vec(),
        is_broken: true,
    };
    let error = batches_of(json!("sha256"), &options, file).map(drop).unwrap_err();
    assert!(error.contains("cannot be read to its end: connection reset"), "{error}");
}
