//! Reads a file of users without a cluster.

use std::fs::File;
use std::io;

use portcullis_client::pb::v1::BadRow;
use portcullis_hash::Algorithm;
use tokio::sync::mpsc;

use super::batches::read_batches;
use super::options::{Algorithms, ImportOptions};
use crate::admin::error::AdminError;

const MAX_CHECKED_BAD_ROWS: usize = 10;

/// Reads a file for the fuzz targets. Returns the number of good and bad rows; `None` if it cannot be read to its end.
pub fn count_rows(
    format: portcullis_foreign::user_files::ImportFormat,
    password_type: super::options::PasswordType,
    file: &[u8],
) -> Option<(u64, u64)> {
    let options = ImportOptions {
        format,
        password_type: Some(password_type),
        ..ImportOptions::default()
    };
    let algorithms = Algorithms::new(&options, Algorithm::recommended()).ok()?;
    // A workbook is compressed, so it can have more batches than bytes.
    let (sender, mut batches) = mpsc::channel(1 << 24);
    let file = Box::new(io::Cursor::new(file.to_vec()));
    read_batches(file, &options, &algorithms, sender).ok()?;
    let batches = std::iter::from_fn(|| batches.try_recv().ok());
    Some(batches.fold((0, 0), |(good, bad), batch| {
        (good + batch.users.len() as u64, bad + batch.bad_rows.len() as u64)
    }))
}

/// Checks a file without a cluster, for a database with this algorithm. Returns the number of its rows, and the first bad ones. Blocking.
/// `on_user` gets the namespace and the name of each valid row.
pub fn check_user_file(
    file: File,
    options: &ImportOptions,
    algorithm: Algorithm,
    on_user: &mut dyn FnMut(String, String),
) -> Result<(u64, Vec<BadRow>), AdminError> {
    let algorithms = Algorithms::new(options, algorithm)?;
    let (sender, mut batches) = mpsc::channel(1);
    std::thread::scope(|threads| {
        let reader = threads.spawn(|| read_batches(Box::new(file), options, &algorithms, sender));
        let mut rows = 0;
        let mut bad_rows = Vec::new();
        while let Some(batch) = batches.blocking_recv() {
            rows += batch.rows;
            for user in batch.users {
                on_user(user.namespace, user.user_id);
            }
            bad_rows.extend(batch.bad_rows.into_iter().take(MAX_CHECKED_BAD_ROWS - bad_rows.len()));
        }
        reader
            .join()
            .map_err(|_| AdminError::Internal("cannot read the file".into()))??;
        Ok((rows, bad_rows))
    })
}
