//! Builds the Mosquitto plugin with a planted fault, or with a smaller limit.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use cluster_tests::manual::in_repository;
use tempfile::TempDir;

/// A change of the plugin's source.
pub(super) struct SourceChange {
    pub(super) file: &'static str,
    pub(super) old: &'static str,
    pub(super) new: &'static str,
}

impl SourceChange {
    /// Returns the folder with `portcullis.so`.
    pub(super) fn build(&self) -> Result<TempDir> {
        let folder = tempfile::tempdir()?;
        for entry in fs::read_dir(in_repository("deploy/mosquitto"))? {
            let entry = entry?;
            fs::copy(entry.path(), folder.path().join(entry.file_name()))?;
        }
        let file = folder.path().join(self.file);
        let source = fs::read_to_string(&file)?;
        ensure!(source.contains(self.old), "{} no longer has `{}`", self.file, self.old);
        fs::write(file, source.replacen(self.old, self.new, 1))?;
        let built = Command::new("make")
            .args(["--silent", "-B", "-C"])
            .arg(folder.path())
            .status()?;
        ensure!(built.success(), "the plugin does not build");
        Ok(folder)
    }
}
