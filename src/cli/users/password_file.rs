//! Writes generated passwords to a new file that only its owner can read.

use std::collections::HashSet;
use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use portcullis_client::pb::v1::UserPassword;
use portcullis_server::admin::PasswordColumns;
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

/// A file that is dropped without a password is removed.
pub(super) struct PasswordFile {
    path: PathBuf,
    file: File,
    columns: PasswordColumns,
    /// The number of passwords that are on the disk.
    pub(super) saved: u64,
    /// The digests of the rows that the file had when it was opened.
    earlier_rows: HashSet<[u8; 32]>,
}

impl PasswordFile {
    /// Never replaces a file, which can be the only copy of other passwords. `advice` says what to do if there is one.
    pub(super) fn create(path: &Path, columns: PasswordColumns, advice: &str) -> anyhow::Result<Self> {
        ensure!(
            path != Path::new("-"),
            "passwords need a file, because nothing shows that standard output has kept them"
        );
        let file = match OpenOptions::new().write(true).create_new(true).mode(0o600).open(path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => bail!("`{}` exists. {advice}", path.display()),
            opened => opened.with_context(|| cannot_write(path))?,
        };
        let mut created = Self {
            path: path.to_owned(),
            file,
            columns,
            saved: 0,
            earlier_rows: HashSet::new(),
        };
        created.write(columns.header())?;
        // The name of the file must survive a power cut too.
        let folder = std::path::absolute(path)?.parent().map(File::open);
        if let Some(Ok(folder)) = folder {
            // Some file systems cannot sync a folder.
            let _ = folder.sync_all();
        }
        Ok(created)
    }

    /// Opens the file of an interrupted run. [`Self::add`] then leaves out the passwords that the file has.
    pub(super) fn reopen(path: &Path, columns: PasswordColumns) -> anyhow::Result<Self> {
        let bytes = Zeroizing::new(std::fs::read(path).with_context(|| format!("cannot read `{}`", path.display()))?);
        let rows = bytes.strip_prefix(columns.header().as_bytes()).with_context(|| {
            format!(
                "`{}` was changed after the interruption. Move it away, and a new file gets the other passwords.",
                path.display()
            )
        })?;
        let rows = rows.split_inclusive(|byte| *byte == b'\n');
        let earlier_rows: HashSet<_> = rows.map(|row| row_digest(row.trim_ascii_end())).collect();
        let mut reopened = Self {
            path: path.to_owned(),
            file: OpenOptions::new()
                .append(true)
                .open(path)
                .with_context(|| cannot_write(path))?,
            columns,
            saved: earlier_rows.len() as u64,
            earlier_rows,
        };
        if !bytes.ends_with(b"\n") {
            reopened.write("\n")?;
        }
        Ok(reopened)
    }

    /// Returns when the passwords are on the disk.
    pub(super) fn add(&mut self, users: &[UserPassword]) -> anyhow::Result<()> {
        if users.is_empty() {
            return Ok(());
        }
        let mut rows = Zeroizing::new(String::new());
        let mut added = 0;
        for user in users {
            let start = rows.len();
            self.columns.add_row(&mut rows, user);
            let row = rows.as_bytes().get(start..).unwrap_or_default();
            if self.earlier_rows.contains(&row_digest(row.trim_ascii_end())) {
                rows.truncate(start);
            } else {
                added += 1;
            }
        }
        self.write(&rows)?;
        self.saved += added;
        Ok(())
    }

    fn write(&mut self, text: &str) -> anyhow::Result<()> {
        let length = self.file.metadata().with_context(|| cannot_write(&self.path))?.len();
        let written = self.file.write_all(text.as_bytes()).and_then(|()| self.file.sync_all());
        if written.is_err() {
            // A full disk must not leave a part of a password.
            let _ = self.file.set_len(length);
        }
        written.with_context(|| cannot_write(&self.path))
    }
}

impl Drop for PasswordFile {
    fn drop(&mut self) {
        if self.saved == 0 {
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

fn row_digest(row: &[u8]) -> [u8; 32] {
    Sha256::digest(row).into()
}

fn cannot_write(path: &Path) -> String {
    format!("cannot write `{}`", path.display())
}
