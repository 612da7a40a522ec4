//! A disk whose syncs take long, by a small C library that is preloaded into a node.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use tempfile::TempDir;

use crate::process::Node;
use crate::shim;

const SOURCE: &str = include_str!("shim/slow_disk.c");

/// The disk of one node. It is fast until the test slows it down.
#[derive(Debug)]
pub struct SlowDisk {
    folder: TempDir,
}

impl SlowDisk {
    /// Gives a node this disk from its next start on.
    pub fn of(node: &mut Node) -> Result<Self> {
        let disk = Self {
            folder: tempfile::Builder::new().prefix("slow-disk-").tempdir()?,
        };
        let library = disk.folder.path().join("slow_disk.so");
        shim::compile(SOURCE, &library)?;
        node.set_environment("LD_PRELOAD", &library);
        node.set_environment("SLOW_DISK_DELAY", &disk.delay_file());
        Ok(disk)
    }

    /// Adds this time to each sync that begins from now on.
    pub fn delay_syncs(&self, delay: Duration) -> Result<()> {
        self.delay_syncs_of("", delay)
    }

    /// Like [`Self::delay_syncs`], but only for the files whose path contains `part`.
    pub fn delay_syncs_of(&self, part: &str, delay: Duration) -> Result<()> {
        // The node must never see half of the file.
        let draft = self.folder.path().join("draft");
        fs::write(&draft, format!("{}\n{part}", delay.as_millis()))?;
        Ok(fs::rename(draft, self.delay_file())?)
    }

    fn delay_file(&self) -> PathBuf {
        self.folder.path().join("delay")
    }
}
