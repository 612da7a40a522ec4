//! Reads the files of other programs.

use std::path::Path;

use anyhow::{Context as _, anyhow};
use portcullis_model::text;
use portcullis_model::text::shown_path;

use crate::users::{ForeignEntry, ForeignFileError, ForeignFormat, MAX_DOCUMENT_BYTES};

/// Reads a file with the reader that imports use.
pub(super) fn read_entries(format: ForeignFormat, path: &Path, content: &str) -> anyhow::Result<Vec<ForeignEntry>> {
    let mut entries = Vec::new();
    let read = format.read(&mut content.as_bytes(), &mut |entry| {
        entries.push(entry);
        Ok(())
    });
    read.map_err(|error: ForeignFileError| anyhow!("`{}` {error}", shown_path(path)))?;
    Ok(entries)
}

pub(super) fn read_text(path: &Path, limit: usize) -> anyhow::Result<zeroize::Zeroizing<String>> {
    text::read_text_file(path, limit).with_context(|| format!("cannot read `{}`", shown_path(path)))
}

/// Reads a file without decoding it, as a program does that compares bytes.
pub(super) fn read_bytes(path: &Path) -> anyhow::Result<zeroize::Zeroizing<Vec<u8>>> {
    text::read_file(path, MAX_DOCUMENT_BYTES).with_context(|| format!("cannot read `{}`", shown_path(path)))
}
