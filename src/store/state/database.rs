//! A sled database in a folder of its own. An installed snapshot becomes a new database.

use std::fs::{self, File};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use sled::IVec;

use super::data_dir::sync_folder;
use crate::error::StoreError;

/// Keys of sled with their new values; `None` deletes one.
pub(crate) type Writes = Vec<(Vec<u8>, Option<IVec>)>;

/// sled's threads release a closed folder a moment later. Opening is retried for up to two seconds.
const LOCK_RETRIES: u32 = 100;
const LOCK_PAUSE: Duration = Duration::from_millis(20);

pub(crate) struct Database {
    folder: PathBuf,
    /// `None` once it is closed.
    sled: RwLock<Option<sled::Db>>,
    /// Whether the folder is deleted with this value.
    is_temporary: AtomicBool,
    /// Why a batch was lost. No later one may be written.
    pub(crate) failure: OnceLock<String>,
}

impl Database {
    /// Opens or creates the folder. sled panics on some kinds of damage; that is reported as an error.
    pub(crate) fn open(folder: PathBuf, cache_bytes: u64) -> Result<Self, StoreError> {
        let config = sled::Config::new().path(&folder).cache_capacity(cache_bytes);
        let opened = catch_unwind(AssertUnwindSafe(|| open_with_retries(&config)));
        let sled = opened.map_err(|_| StoreError::damaged("database", "sled panicked while opening it"))??;
        Ok(Self {
            folder,
            sled: RwLock::new(Some(sled)),
            is_temporary: AtomicBool::new(false),
            failure: OnceLock::new(),
        })
    }

    /// Runs one short read. Closing waits for it.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&sled::Db) -> Result<T, StoreError>) -> Result<T, StoreError> {
        let sled = self.sled.read();
        read(sled.as_ref().ok_or_else(StoreError::closed)?)
    }

    pub(crate) fn check_open(&self) -> Result<(), StoreError> {
        self.read(|_| Ok(()))
    }

    /// Writes all changes as one batch.
    pub(crate) fn write(&self, changes: impl IntoIterator<Item = (Vec<u8>, Option<IVec>)>) -> Result<(), StoreError> {
        let mut batch = sled::Batch::default();
        for (key, new) in changes {
            match new {
                Some(value) => batch.insert(key, value),
                None => batch.remove(key),
            }
        }
        self.read(|sled| Ok(sled.apply_batch(batch)?))
    }

    /// Writes one value after the other. It waits for sled now and then, whose threads would otherwise pile up buffers.
    pub(crate) fn write_each(
        &self,
        changes: impl IntoIterator<Item = (Vec<u8>, Option<IVec>)>,
    ) -> Result<(), StoreError> {
        const VALUES_BETWEEN_FLUSHES: usize = 1000;
        self.read(|sled| {
            for (number, (key, new)) in changes.into_iter().enumerate() {
                if number.is_multiple_of(VALUES_BETWEEN_FLUSHES) {
                    sled.flush()?;
                }
                match new {
                    Some(value) => sled.insert(key, value)?,
                    None => sled.remove(key)?,
                };
            }
            Ok(())
        })
    }

    /// Copies all values to a new, temporary database, durably.
    pub(crate) fn copy_to(&self, folder: PathBuf, cache_bytes: u64) -> Result<Self, StoreError> {
        let copy = Self::open(folder, cache_bytes)?;
        copy.set_temporary(true);
        self.read(|sled| {
            for item in sled.iter() {
                let (key, value) = item?;
                copy.read(|target| Ok(target.insert(key, value)?))?;
            }
            Ok(())
        })?;
        copy.sync()?;
        sync_folder(&copy.folder)?;
        Ok(copy)
    }

    pub(crate) fn disk_bytes(&self) -> u64 {
        self.read(|sled| Ok(sled.size_on_disk()?)).unwrap_or(0)
    }

    /// Makes everything written so far durable. sled's `flush` does not reach the disk: it ends in `sync_file_range`.
    pub(crate) fn sync(&self) -> Result<(), StoreError> {
        self.read(|sled| Ok(sled.flush()?))?;
        self.sync_files().map_err(StoreError::io("sync the database"))
    }

    fn sync_files(&self) -> io::Result<()> {
        let sync = |path: &Path| match File::open(path) {
            // sled has replaced it with a newer one.
            Err(error) if error.kind() == io::ErrorKind::NotFound && path.parent() != Some(&self.folder) => Ok(()),
            file => file?.sync_all(),
        };
        // sled keeps large pages in files of their own, and never syncs them.
        let blobs = self.folder.join("blobs");
        for file in fs::read_dir(&blobs)? {
            sync(&file?.path())?;
        }
        sync(&blobs)?;
        sync(&self.folder.join("db"))
    }

    /// Releases the folder, so that it can be opened again.
    pub(crate) fn close(&self) {
        self.sled.write().take();
    }

    /// Whether to delete the folder once the last reader is done.
    pub(crate) fn set_temporary(&self, is_temporary: bool) {
        self.is_temporary.store(is_temporary, Ordering::Relaxed);
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        if self.is_temporary.load(Ordering::Relaxed) {
            self.close();
            if let Err(error) = fs::remove_dir_all(&self.folder) {
                tracing::warn!(folder = %self.folder.display(), %error, "cannot delete an old database");
            }
        }
    }
}

/// Other processes are kept out by our own lock, so only threads of a closed database can still hold sled's.
#[expect(
    clippy::disallowed_methods,
    reason = "sled does not tell when its threads have ended"
)]
fn open_with_retries(config: &sled::Config) -> Result<sled::Db, sled::Error> {
    let mut attempts = 0;
    loop {
        match config.open() {
            Err(sled::Error::Io(error))
                if attempts < LOCK_RETRIES && error.to_string().contains("could not acquire lock") =>
            {
                attempts += 1;
                std::thread::sleep(LOCK_PAUSE);
            }
            result => return result,
        }
    }
}
