//! Gives a node another date, by a small C library that is preloaded into the node.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::atomic::{AtomicI64, Ordering};

use anyhow::Result;
use jiff::{SignedDuration, Timestamp};
use tempfile::TempDir;

use crate::process::Node;
use crate::shim;

const SOURCE: &str = include_str!("shim/clock.c");
const PRELOAD_VARIABLE: &str = if cfg!(target_os = "macos") {
    "DYLD_INSERT_LIBRARIES"
} else {
    "LD_PRELOAD"
};

/// The library. It must exist whenever the node starts.
#[derive(Debug)]
pub struct ShiftedClock {
    offset_seconds: AtomicI64,
    skipped_seconds: AtomicI64,
    offset_file: File,
    _folder: TempDir,
}

impl ShiftedClock {
    /// From its next start on, the node has a wall clock that shows `time` now, and keeps running.
    pub fn set(node: &mut Node, time: Timestamp) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let library = folder.path().join("clock.so");
        shim::compile(SOURCE, &library)?;
        let path = folder.path().join("offset");
        node.set_environment(PRELOAD_VARIABLE, &library);
        node.set_environment("CLOCK_OFFSET_FILE", &path);
        let clock = Self {
            offset_seconds: AtomicI64::new(0),
            skipped_seconds: AtomicI64::new(0),
            offset_file: File::create(path)?,
            _folder: folder,
        };
        clock.move_to(SignedDuration::from_secs(
            time.as_second() - Timestamp::now().as_second(),
        ))?;
        clock.skip(SignedDuration::ZERO)?;
        Ok(clock)
    }

    /// Sets the wall clock this far ahead of the right time, also while the node runs.
    pub fn move_to(&self, offset: SignedDuration) -> Result<()> {
        self.offset_seconds.store(offset.as_secs(), Ordering::Relaxed);
        Ok(self.offset_file.write_all_at(&offset.as_secs().to_ne_bytes(), 0)?)
    }

    /// Lets this time pass at once, also on the monotonic clock.
    pub fn skip(&self, time: SignedDuration) -> Result<()> {
        let skipped = self.skipped_seconds.fetch_add(time.as_secs(), Ordering::Relaxed) + time.as_secs();
        Ok(self
            .offset_file
            .write_all_at(&skipped.to_ne_bytes(), size_of::<i64>() as u64)?)
    }

    /// The time that the node has now.
    pub fn now(&self) -> Timestamp {
        let ahead = self.offset_seconds.load(Ordering::Relaxed) + self.skipped_seconds.load(Ordering::Relaxed);
        Timestamp::now() + SignedDuration::from_secs(ahead)
    }
}
