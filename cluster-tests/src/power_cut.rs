//! Power cuts: a preloaded library records what a process has synced, and a cut drops the rest of its data folder.
//!
//! Only `fsync` and `fdatasync` make something durable, however it was written. sled's `sync_file_range` does not.
//! - A file goes back to its content and length at its last sync. A file that was never synced is empty.
//! - A folder goes back to its entries at its last sync: later creations, renames and deletions are undone. This includes the entry
//!   of the data folder in its parent.
//! - A sync that the cut interrupts leaves its first blocks. The caller can let other blocks survive too.
//! - Syncs of the journal are slow, so that a cut can show an acknowledgement that did not wait for its sync.
//!
//! Not simulated: `O_SYNC`, `msync` and `syncfs`, which count as no sync; a part of the unsynced changes of a folder; torn or damaged
//! blocks; links and permissions. What a process finds at its start counts as synced, even if a killed process wrote it.

use std::collections::HashMap;
use std::fs::{self, DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use tempfile::TempDir;

use crate::shim;

const SOURCE: &str = include_str!("shim/power_cut.c");
const BLOCK_BYTES: usize = 4096;

/// The disk with the data folder of one process.
#[derive(Debug)]
pub struct SimulatedDisk {
    data: PathBuf,
    folder: TempDir,
}

impl SimulatedDisk {
    /// Compiles the library. The parent of `data` must exist.
    pub fn build(data: PathBuf) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("power-cut-").tempdir()?;
        let disk = Self { data, folder };
        shim::compile(SOURCE, &disk.library())?;
        fs::create_dir(disk.images())?;
        Ok(disk)
    }

    /// The variables with which the process must start.
    pub fn environment(&self) -> [(&'static str, PathBuf); 3] {
        [
            ("LD_PRELOAD", self.library()),
            ("POWER_CUT_IMAGES", self.images()),
            ("POWER_CUT_ROOT", self.data.with_file_name("")),
        ]
    }

    /// Keeps everything that an ended process has written. Each start but the first needs this or [`Self::cut_power`].
    pub fn keep_all(&self) -> Result<()> {
        fs::remove_dir_all(self.images())?;
        Ok(fs::create_dir(self.images())?)
    }

    /// Drops what an ended process has not synced. `survives` decides for each block and each length of a file whether it has reached
    /// the disk anyway.
    pub fn cut_power(&self, survives: &mut dyn FnMut() -> bool) -> Result<()> {
        let (old, mut unsynced) = (self.data.with_extension("unsynced"), HashMap::new());
        let root = self.entries("root").context("the library was not loaded")?;
        fs::rename(&self.data, &old)?;
        find_files(&old, &mut unsynced)?;
        if let Some(entry) = root.iter().find(|entry| self.data.ends_with(&entry.name)) {
            self.restore(entry, &self.data, &unsynced, survives)?;
        }
        fs::remove_dir_all(old)?;
        self.keep_all()
    }

    fn restore(
        &self,
        entry: &Entry,
        path: &Path,
        unsynced: &HashMap<String, PathBuf>,
        survives: &mut dyn FnMut() -> bool,
    ) -> Result<()> {
        if entry.is_folder {
            DirBuilder::new().mode(0o700).create(path)?;
            for child in self.entries(&entry.inode)? {
                self.restore(&child, &path.join(&child.name), unsynced, survives)?;
            }
            return Ok(());
        }
        let mut bytes = fs::read(self.images().join(&entry.inode))?;
        if let Some(newer) = unsynced.get(&entry.inode).map(fs::read).transpose()? {
            if survives() {
                bytes.resize(newer.len(), 0);
            }
            for (block, newer) in bytes.chunks_mut(BLOCK_BYTES).zip(newer.chunks(BLOCK_BYTES)) {
                if block != newer && survives() {
                    block.iter_mut().zip(newer).for_each(|(byte, newer)| *byte = *newer);
                }
            }
        }
        fs::write(path, bytes)?;
        Ok(fs::set_permissions(path, Permissions::from_mode(0o600))?)
    }

    fn entries(&self, image: &str) -> Result<Vec<Entry>> {
        let list = fs::read_to_string(self.images().join(image))?;
        list.lines().map(Entry::parse).collect()
    }

    fn library(&self) -> PathBuf {
        self.folder.path().join("power_cut.so")
    }

    fn images(&self) -> PathBuf {
        self.folder.path().join("images")
    }
}

/// A line in the image of a folder.
struct Entry {
    is_folder: bool,
    inode: String,
    name: String,
}

impl Entry {
    fn parse(line: &str) -> Result<Self> {
        let [kind, inode, name] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else {
            bail!("`{line}` is no entry of a folder");
        };
        Ok(Self {
            is_folder: kind == "d",
            inode: inode.to_owned(),
            name: name.to_owned(),
        })
    }
}

/// Collects the paths of all files by their inodes.
fn find_files(folder: &Path, files: &mut HashMap<String, PathBuf>) -> Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            find_files(&entry.path(), files)?;
        } else if metadata.is_file() {
            files.insert(metadata.ino().to_string(), entry.path());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// `sync NAME` calls `fsync`, and with `-d` `fdatasync`.
    const SCRIPT: &str = "
        printf one > synced; sync -d synced; printf two >> synced
        printf one > never-synced
        mkdir folder; printf one > folder/file; sync folder/file
        sync .
        printf one > unlisted; sync unlisted
        truncate -s 1 shortened; mv renamed other-name; rm deleted";

    /// The files after the script and a power cut, as `name=content`.
    fn after_power_cut(survives: bool) -> Result<Vec<String>> {
        let root = TempDir::new()?;
        let data = root.path().join("data");
        fs::create_dir(&data)?;
        for name in ["shortened", "renamed", "deleted"] {
            fs::write(data.join(name), "old")?;
        }
        let disk = SimulatedDisk::build(data.clone())?;
        let mut shell = Command::new("sh");
        shell.args(["-ec", SCRIPT]).current_dir(&data).envs(disk.environment());
        assert!(shell.status()?.success());
        disk.cut_power(&mut || survives)?;
        let (mut files, mut found) = (HashMap::new(), Vec::new());
        find_files(&data, &mut files)?;
        for path in files.values() {
            let name = path.strip_prefix(&data)?.display();
            found.push(format!("{name}={}", fs::read_to_string(path)?));
        }
        found.sort();
        Ok(found)
    }

    #[test]
    fn a_power_cut_drops_what_was_not_synced() -> Result<()> {
        let synced = "deleted=old never-synced= renamed=old shortened=old synced=one";
        assert_eq!(after_power_cut(false)?.join(" "), synced);
        let with_all_blocks = "deleted=old never-synced=one renamed=old shortened=o synced=onetwo";
        assert_eq!(after_power_cut(true)?.join(" "), with_all_blocks);
        Ok(())
    }
}
