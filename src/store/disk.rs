//! Free space on the disk of the data folder, and a reserve file that is given up when the disk is full.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::{fs, io};

use portcullis_model::text::{MAX_PEM_BYTES, read_text_file};
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use zeroize::Zeroizing;

/// The reserve file takes this part of `min_free`. It is deleted when less than its own size is free.
const RESERVE_PART: u64 = 4;
/// The disk is full when less than this part of `min_free` is left after the reserve file was deleted.
const FULL_PART: u64 = 8;
/// So few bytes are not worth any work.
const TOLERATED_WASTE: u64 = 4 << 20;
/// The value of `free` if the file system does not report its free space.
const UNKNOWN: u64 = u64::MAX;

/// Whether a node can still write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskState {
    /// There is enough space.
    Sufficient,
    /// Less than `min_free` is left: the cluster refuses writes that need space.
    Low,
    /// Hardly anything is left: the journal takes no further entries from the leader.
    Full,
}

/// The disk of a node's data folder. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Disk {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    folder: PathBuf,
    min_free: u64,
    /// Free bytes at the last measurement.
    free: AtomicU64,
    /// Some file systems cannot reserve space. After one failure there are no further attempts.
    reserve_failed: AtomicBool,
}

impl Disk {
    /// Measures the disk of an existing folder. On a full disk this deletes the reserve file, because the databases need some
    /// space to open. Blocking.
    pub fn open(folder: &Path, min_free: u64) -> Self {
        let disk = Self {
            inner: Arc::new(Inner {
                folder: folder.to_owned(),
                min_free,
                free: AtomicU64::new(UNKNOWN),
                reserve_failed: AtomicBool::new(false),
            }),
        };
        if disk.measure() < disk.reserve_bytes() {
            disk.delete_reserve();
        }
        disk
    }

    /// Measures again, and deletes or restores the reserve file as needed. To be called several times a second. Blocking.
    pub fn update(&self) {
        let free = self.measure();
        let reserve = self.reserve_bytes();
        if free < reserve {
            self.delete_reserve();
        } else if reserve > 0
            && free >= self.inner.min_free.saturating_add(reserve)
            && !self.inner.reserve_failed.load(Ordering::Relaxed)
            && !self.reserve_file().exists()
        {
            if let Err(error) = self.create_reserve() {
                self.inner.reserve_failed.store(true, Ordering::Relaxed);
                tracing::warn!(%error, "cannot reserve disk space for a start on a full disk");
            }
            self.measure();
        }
    }

    /// Free space for this node, in bytes; `None` if the file system does not report it.
    pub fn free_bytes(&self) -> Option<u64> {
        let free = self.inner.free.load(Ordering::Relaxed);
        (free != UNKNOWN).then_some(free)
    }

    /// State at the last measurement.
    pub fn state(&self) -> DiskState {
        let free = self.inner.free.load(Ordering::Relaxed);
        let min_free = self.inner.min_free;
        if free < min_free / FULL_PART {
            DiskState::Full
        } else if free < min_free {
            DiskState::Low
        } else {
            DiskState::Sufficient
        }
    }

    /// Fails unless a snapshot may take `bytes` more now. It leaves only what the journal needs, because nothing else frees the log.
    /// Blocking.
    pub fn check_snapshot_space(&self, bytes: u64) -> io::Result<()> {
        let kept = self.inner.min_free / FULL_PART;
        let needed = kept.saturating_add(bytes);
        let free = self.measure();
        if free >= needed {
            return Ok(());
        }
        let why = format!(
            "it does not fit on the disk: {} MiB are free, and {} MiB must stay free (an eighth of `node.min_free_bytes`)",
            free >> 20,
            kept >> 20
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, why))
    }

    fn measure(&self) -> u64 {
        let free = statvfs(&self.inner.folder).map_or(UNKNOWN, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        self.inner.free.store(free, Ordering::Relaxed);
        free
    }

    fn reserve_file(&self) -> PathBuf {
        self.inner.folder.join("reserve")
    }

    fn reserve_bytes(&self) -> u64 {
        self.inner.min_free / RESERVE_PART
    }

    fn create_reserve(&self) -> io::Result<()> {
        let path = self.reserve_file();
        let file = File::create(&path)?;
        fallocate(&file, FallocateFlags::empty(), 0, self.reserve_bytes()).map_err(|error| {
            // An empty file would count as a reserve.
            let _ = fs::remove_file(&path);
            error.into()
        })
    }

    fn delete_reserve(&self) {
        if fs::remove_file(self.reserve_file()).is_ok() {
            let free = self.measure();
            tracing::warn!(free, "the disk is full; using the reserved space");
        }
    }
}

/// Whether files of this size are worth writing again, if new ones would take about `needed` bytes.
pub const fn is_mostly_waste(bytes: u64, needed: u64) -> bool {
    bytes > needed.saturating_mul(2).saturating_add(TOLERATED_WASTE)
}

/// Replaces a file atomically and durably. Only its owner can read it. Blocking.
pub fn write_private(path: &Path, contents: &[u8]) -> io::Result<()> {
    let folder = path.parent().unwrap_or(Path::new("."));
    let mut file = tempfile::NamedTempFile::new_in(folder)?;
    io::Write::write_all(&mut file, contents)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    File::open(folder)?.sync_all()
}

/// Reads a text file without the spaces around it. If it does not exist, writes it first with [`write_private`]. Blocking.
pub fn read_or_create(path: &Path, create: impl FnOnce() -> io::Result<String>) -> io::Result<Zeroizing<String>> {
    if !path.try_exists()? {
        write_private(path, Zeroizing::new(create()? + "\n").as_bytes())?;
    }
    Ok(read_text_file(path, MAX_PEM_BYTES)?.trim().to_owned().into())
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn free_bytes(folder: &Path) -> u64 {
        Disk::open(folder, 0).free_bytes().unwrap()
    }

    #[test]
    fn the_state_follows_the_free_space() {
        let folder = TempDir::new().unwrap();
        let free = free_bytes(folder.path());
        for (min_free, state) in [
            (0, DiskState::Sufficient),
            (free / 2, DiskState::Sufficient),
            (free * 3, DiskState::Low),
            (free * 30, DiskState::Full),
        ] {
            assert_eq!(Disk::open(folder.path(), min_free).state(), state, "{min_free}");
        }
    }

    #[test]
    fn space_is_reserved_while_there_is_enough_and_freed_on_a_full_disk() {
        let folder = TempDir::new().unwrap();
        let reserve = folder.path().join("reserve");
        Disk::open(folder.path(), 4 << 20).update();
        assert_eq!(fs::metadata(&reserve).unwrap().len(), 1 << 20);
        let full = free_bytes(folder.path()) * 30;
        Disk::open(folder.path(), full);
        assert!(!reserve.exists());
    }

    #[test]
    fn a_reserve_that_cannot_be_created_leaves_no_file() {
        let folder = TempDir::new().unwrap();
        // The system refuses to reserve nothing.
        Disk::open(folder.path(), 0).create_reserve().unwrap_err();
        assert!(!folder.path().join("reserve").exists());
    }

    #[test]
    fn a_snapshot_may_take_the_space_of_new_data_but_not_that_of_the_journal() {
        let folder = TempDir::new().unwrap();
        let free = free_bytes(folder.path());
        let disk = Disk::open(folder.path(), free * 2);
        disk.check_snapshot_space(free / 2).unwrap();
        let refused = disk.check_snapshot_space(free).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::StorageFull);
    }
}
