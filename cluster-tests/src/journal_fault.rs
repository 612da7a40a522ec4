//! Disk faults for a node's journal, by a small C library that is preloaded into the node.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use tempfile::TempDir;

use crate::process::Node;
use crate::shim;

const SOURCE: &str = include_str!("shim/disk_fault.c");

/// A disk fault that the test can trigger.
#[derive(Debug)]
pub struct JournalFault {
    folder: TempDir,
}

impl JournalFault {
    /// Compiles the library.
    pub fn build() -> Result<Self> {
        let fault = Self {
            folder: tempfile::Builder::new().prefix("disk-fault-").tempdir()?,
        };
        shim::compile(SOURCE, &fault.library())?;
        Ok(fault)
    }

    /// Preloads the library at the next start of the node.
    pub fn prepare(&self, node: &mut Node) {
        self.prepare_for(node, "/journal");
    }

    /// Like [`Self::prepare`], but the faults affect the files whose path contains `folder`.
    pub fn prepare_for(&self, node: &mut Node, folder: &str) {
        node.set_environment("DISK_FAULT_FOLDER", Path::new(folder));
        node.set_environment("LD_PRELOAD", &self.library());
        node.set_environment("DISK_FAULT_TRIGGER", &self.trigger_file());
    }

    /// Makes writes fail.
    pub fn trigger(&self) -> Result<()> {
        Ok(fs::write(self.trigger_file(), [])?)
    }

    /// Makes writes wait until [`Self::repair`].
    pub fn hang(&self) -> Result<()> {
        // The node must never see the file empty.
        let draft = self.path("draft");
        fs::write(&draft, "hang")?;
        Ok(fs::rename(draft, self.trigger_file())?)
    }

    /// Makes writes work again.
    pub fn repair(&self) -> Result<()> {
        Ok(fs::remove_file(self.trigger_file())?)
    }

    fn library(&self) -> PathBuf {
        self.path("disk_fault.so")
    }

    fn trigger_file(&self) -> PathBuf {
        self.path("trigger")
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(Path::new(name))
    }
}
