//! Reads lists of user names, and reports the lines that have found no user.

use std::io;
use std::io::Read;
use std::path::Path;

use anyhow::{Context as _, ensure};
use portcullis_model::text::{lines, read_text_file};

use crate::cli::terminal::input::read_input;
use crate::cli::terminal::output::{count, note};

/// These limit a list of names, so that a wrong file does not fill the memory.
const MAX_NAMES: usize = 1_000_000;
pub(super) const MAX_LIST_BYTES: usize = 256 << 20;
const SHOWN_LINES: usize = 20;

pub(super) struct ListedName {
    /// Lines count from 1.
    pub(super) line: usize,
    pub(super) name: String,
}

/// The file can be a wrong one with passwords, so the warning quotes no line.
pub(super) fn warn_of_unknown_names(unknown: &[ListedName]) {
    if unknown.is_empty() {
        return;
    }
    let mut numbers: Vec<_> = unknown
        .iter()
        .take(SHOWN_LINES)
        .map(|listed| listed.line.to_string())
        .collect();
    if unknown.len() > SHOWN_LINES {
        numbers.push("…".to_owned());
    }
    let is_table = unknown.iter().any(|listed| listed.name.contains([',', ';', '\t', '"']));
    let advice = if is_table {
        "Each line must be one name, without quotes, separators or further columns."
    } else {
        "Check their spelling and letter case, the namespace and the database."
    };
    let names = count(unknown.len() as u64, "name");
    note(&format!(
        "warning: {names} of the list found no user, in line {}. {advice}",
        numbers.join(", ")
    ));
}

pub(super) fn read_name_file(file: &Path) -> anyhow::Result<Vec<ListedName>> {
    if file == Path::new("-") {
        return read_names(io::stdin());
    }
    let source = format!("`{}`", file.display());
    let text = read_text_file(file, MAX_LIST_BYTES).with_context(|| format!("cannot read {source}"))?;
    names_in(&text, &source)
}

pub(super) fn read_names(input: impl Read) -> anyhow::Result<Vec<ListedName>> {
    names_in(&read_input(input, MAX_LIST_BYTES)?, "standard input")
}

/// Reads a name from each line. Spaces belong to the name; empty lines are skipped.
fn names_in(text: &str, source: &str) -> anyhow::Result<Vec<ListedName>> {
    let names: Vec<_> = (1..)
        .zip(lines(text))
        .filter(|(_, name)| !name.trim().is_empty())
        .map(|(line, name)| ListedName {
            line,
            name: name.to_owned(),
        })
        .collect();
    ensure!(
        names.len() <= MAX_NAMES,
        "{source} is too long. Name at most {MAX_NAMES} users at once."
    );
    ensure!(!names.is_empty(), "{source} has no names");
    let padded = names.iter().filter(|listed| listed.name.trim() != listed.name).count();
    if padded > 0 {
        note(&format!(
            "warning: {padded} names begin or end with a space, which counts as a part of them"
        ));
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::read_names;

    #[test]
    fn each_line_is_a_name() {
        let names = read_names("\u{feff}ann\r\n \n of bob \rzoë".as_bytes()).unwrap();
        let names: Vec<_> = names.iter().map(|listed| (listed.line, listed.name.as_str())).collect();
        assert_eq!(names, [(1, "ann"), (3, " of bob "), (4, "zoë")]);
        assert_eq!(read_names(&b"zo\xeb\n"[..]).unwrap()[0].name, "zoë");
        assert!(read_names("\n\r\n".as_bytes()).is_err());
    }
}
