//! Gives a node another date, by a small C library that is preloaded into the node.

use std::path::Path;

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
    offset: SignedDuration,
    _folder: TempDir,
}

impl ShiftedClock {
    /// From its next start on, the node has a wall clock that shows `time` now, and keeps running.
    pub fn set(node: &mut Node, time: Timestamp) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let library = folder.path().join("clock.so");
        shim::compile(SOURCE, &library)?;
        let offset = time.as_second() - Timestamp::now().as_second();
        node.set_environment(PRELOAD_VARIABLE, &library);
        node.set_environment("CLOCK_OFFSET", Path::new(&offset.to_string()));
        Ok(Self {
            offset: SignedDuration::from_secs(offset),
            _folder: folder,
        })
    }

    /// The time that the node has now.
    pub fn now(&self) -> Timestamp {
        Timestamp::now() + self.offset
    }
}
