//! Saves what a node remembers of logins in files, so that it outlasts a restart of all nodes.
//!
//! The files are only caches: without them, clients count as forgotten, and their next login costs a slow hash.

mod contents;
mod file;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::BoxFuture;
use portcullis_model::tasks::run_blocking;
use portcullis_store::Store;
use portcullis_store::disk::{Disk, DiskState};
use tokio::time::{MissedTickBehavior, interval};

use self::contents::{Logins, Passwords};
use self::file::SavedFile;
use super::caches::LoginCaches;
use crate::permissions::LoginKey;

const INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The files in a node's data folder.
pub struct SavedLogins {
    disk: Disk,
    files: Mutex<Files>,
}

struct Files {
    logins: SavedFile<Logins>,
    passwords: SavedFile<Passwords>,
    /// Nothing is written before the files are loaded, because that would replace them.
    are_loaded: bool,
}

impl SavedLogins {
    pub fn new(folder: &Path, disk: Disk) -> Self {
        let files = Files {
            logins: SavedFile::new(folder),
            passwords: SavedFile::new(folder),
            are_loaded: false,
        };
        Self {
            disk,
            files: Mutex::new(files),
        }
    }

    fn save(&self, caches: &LoginCaches, key: &Arc<LoginKey>) -> io::Result<()> {
        let mut files = self.files.lock();
        // The remaining space is for the log.
        if !files.are_loaded || self.disk.state() != DiskState::Sufficient {
            return Ok(());
        }
        files.logins.save(caches, key)?;
        if caches.passwords.saved.is_some() {
            files.passwords.save(caches, key)?;
        }
        Ok(())
    }
}

impl LoginCaches {
    /// Loads the files, unless that is done. Returns `false` while this node does not have the key. Blocking.
    pub(super) fn load(&self, store: &Store) -> bool {
        let mut files = self.saved.files.lock();
        if files.are_loaded {
            return true;
        }
        let Some(key) = self.memory.key(store) else {
            return false;
        };
        if let Err(error) = files.logins.load(self, &key) {
            tracing::warn!(%error, "login records not loaded");
        }
        if self.passwords.saved.is_none() {
            if let Err(error) = files.passwords.remove() {
                tracing::warn!(%error, "saved passwords not removed");
            }
        } else if let Err(error) = files.passwords.load(self, &key) {
            tracing::warn!(%error, "saved passwords not loaded");
        }
        files.are_loaded = true;
        true
    }

    /// Writes what is new to the files, and returns whether that has worked. Blocking.
    pub fn save(&self, store: &Store) -> bool {
        let saved = self.memory.key(store).map_or(Ok(()), |key| self.saved.save(self, &key));
        if let Err(error) = &saved {
            tracing::warn!(%error, "login records not saved");
        }
        saved.is_ok()
    }

    /// Saves what is new every second.
    pub fn keep_saving(self: Arc<Self>, store: Store) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut ticks = interval(INTERVAL);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticks.tick().await;
                let caches = Arc::clone(&self);
                let store = store.clone();
                if !run_blocking(move || caches.save(&store)).await {
                    ticks.reset_after(RETRY_INTERVAL);
                }
            }
        })
    }
}
