//! Writes files that only their owner can read, and whose old content stays until the new one is complete.

use std::io::{self, ErrorKind, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use tempfile::NamedTempFile;

/// A file that is being written. It gets its name when it is complete; if it is dropped earlier, it is removed.
pub(in crate::cli) struct OutputFile {
    path: PathBuf,
    /// `None` is standard output.
    file: Option<NamedTempFile>,
}

impl OutputFile {
    pub(in crate::cli) fn create(path: &Path) -> anyhow::Result<Self> {
        let file = if path == Path::new("-") {
            None
        } else {
            // The rename would replace a device or a link, such as `/dev/null` or `/dev/stdout`.
            ensure!(
                path.symlink_metadata().ok().is_none_or(|old| old.is_file()),
                "`{}` is not a regular file. Name a file, or `-` for standard output.",
                path.display()
            );
            let folder = path.parent().with_context(|| cannot_write(path))?;
            // The temporary file is in the same folder, because a file cannot be renamed to another file system.
            Some(NamedTempFile::new_in(folder).with_context(|| cannot_write(path))?)
        };
        let path = path.to_owned();
        Ok(Self { path, file })
    }

    /// Returns false if the reader of standard output has closed the pipe.
    pub(in crate::cli) fn write(&mut self, bytes: &[u8]) -> anyhow::Result<bool> {
        let written = match &mut self.file {
            Some(file) => file.write_all(bytes),
            None => io::stdout().write_all(bytes),
        };
        match written {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
            result => result.map(|()| true).with_context(|| cannot_write(&self.path)),
        }
    }

    /// Replaces the old file.
    pub(in crate::cli) fn finish(self) -> anyhow::Result<()> {
        let finished = match self.file {
            Some(file) => file
                .as_file()
                .sync_all()
                .and_then(|()| file.persist(&self.path).map(drop).map_err(io::Error::from)),
            None => io::stdout().flush(),
        };
        finished.with_context(|| cannot_write(&self.path))
    }

    pub(in crate::cli) fn is_terminal(&self) -> bool {
        self.file.is_none() && io::stdout().is_terminal()
    }
}

fn cannot_write(path: &Path) -> String {
    format!("cannot write `{}`", path.display())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::Path;

    use super::OutputFile;

    #[test]
    fn a_complete_file_replaces_the_old_one_and_only_its_owner_can_read_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("users.csv");
        fs::write(&path, "old").unwrap();
        let mut file = OutputFile::create(&path).unwrap();
        file.write(b"new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"old");
        file.finish().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn nothing_remains_of_an_incomplete_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("users.csv");
        fs::write(&path, "old").unwrap();
        let mut file = OutputFile::create(&path).unwrap();
        file.write(b"half").unwrap();
        drop(file);
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn folders_devices_and_links_are_refused() {
        for path in ["/", "/dev/null", "/dev/stdout"] {
            let error = OutputFile::create(Path::new(path)).err().unwrap();
            assert!(error.to_string().contains("not a regular file"), "{path}: {error}");
        }
    }
}
