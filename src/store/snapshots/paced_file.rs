//! Writes a large file without holding up the journal.

use std::io::{self, Write};
use std::os::fd::AsFd;

const MAX_UNSYNCED_BYTES: usize = 8 << 20;

/// Syncs the file as it grows. With one sync at the end, the commits of the journal would wait until the disk has written all of it.
pub struct PacedFile<F> {
    file: F,
    unsynced_bytes: usize,
}

impl<F> PacedFile<F> {
    pub fn new(file: F) -> Self {
        Self {
            file,
            unsynced_bytes: 0,
        }
    }

    /// The caller must sync the end of the file.
    pub fn into_inner(self) -> F {
        self.file
    }
}

impl<F: Write + AsFd> Write for PacedFile<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced_bytes >= MAX_UNSYNCED_BYTES {
            rustix::fs::fsync(&self.file)?;
            self.unsynced_bytes = 0;
        }
        let written = self.file.write(bytes)?;
        self.unsynced_bytes += written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
