//! Saves the remembered logins and the known clients of the guess limits in a file, so that they outlast a restart of all nodes.
//!
//! The file is a series of parts, each with its length and sealed with the key of the tickets. New entries are appended. When that has
//! doubled the file, and once after each start, it is rewritten. The file is only a cache: without it, clients count as forgotten.

use std::fs::File;
use std::io::{BufReader, ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use parking_lot::Mutex;
use portcullis_model::auth::encoding::{decode_frame, encode_frame};
use portcullis_model::auth::{BoxFuture, GuessCursor, GuessEvent, LoginEntry};
use portcullis_model::tasks::run_blocking;
use portcullis_store::Store;
use portcullis_store::disk::{Disk, DiskState};
use serde::{Deserialize, Serialize};
use tokio::time::{MissedTickBehavior, interval};

use super::caches::LoginCaches;
use crate::permissions::{LoginKey, Purpose};

/// The name has the format, so a release never overwrites one that it does not know.
const FILE_NAME: &str = "logins-1";
const NEW_FILE_NAME: &str = "logins-1.new";
const INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// A smaller file is not worth rewriting.
const MIN_REWRITTEN_BYTES: u64 = 4 << 20;
/// A longer part can only be a damaged length.
const MAX_PART_BYTES: usize = 16 << 20;

#[derive(Serialize, Deserialize)]
enum SavedPart {
    Logins(Vec<LoginEntry>),
    KnownClients(Vec<GuessEvent>),
}

/// The file in a node's data folder.
pub struct SavedLogins {
    folder: PathBuf,
    disk: Disk,
    /// `None` until the file is loaded, because writing would replace it.
    state: Mutex<Option<FileState>>,
}

enum FileState {
    /// The next save rewrites the file.
    Outdated,
    Open(OpenFile),
}

struct OpenFile {
    file: File,
    key: Arc<LoginKey>,
    bytes: u64,
    /// The size of the file after the last rewrite.
    first_bytes: u64,
    next_login: u64,
    next_guess: GuessCursor,
}

impl SavedLogins {
    pub fn new(folder: &Path, disk: Disk) -> Self {
        Self {
            folder: folder.to_owned(),
            disk,
            state: Mutex::default(),
        }
    }

    /// Adds all parts that open. The file can end in the middle of one after a crash, and none opens after a restore.
    fn load(&self, caches: &LoginCaches, key: &LoginKey) -> io::Result<()> {
        let mut file = match File::open(self.folder.join(FILE_NAME)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            file => BufReader::new(file?),
        };
        while let Some(part) = read_part(&mut file, key)? {
            match part {
                SavedPart::Logins(entries) => {
                    let now = caches.clock.now();
                    for entry in entries {
                        caches.memory.table.put(entry, now);
                    }
                }
                SavedPart::KnownClients(events) => caches.guesses.merge(events),
            }
        }
        Ok(())
    }

    fn save(&self, caches: &LoginCaches, key: &Arc<LoginKey>) -> io::Result<()> {
        let mut state = self.state.lock();
        let Some(state) = state.as_mut() else {
            return Ok(());
        };
        // The remaining space is for the log.
        if self.disk.state() != DiskState::Sufficient {
            return Ok(());
        }
        // After an error the file can end in the middle of a part, so nothing may be appended.
        let open = match std::mem::replace(state, FileState::Outdated) {
            FileState::Open(mut open) if open.key.id == key.id && !open.has_doubled() => {
                open.append_news(caches)?;
                open
            }
            FileState::Open(_) | FileState::Outdated => self.rewrite(caches, key)?,
        };
        *state = FileState::Open(open);
        Ok(())
    }

    fn rewrite(&self, caches: &LoginCaches, key: &Arc<LoginKey>) -> io::Result<OpenFile> {
        let path = self.folder.join(NEW_FILE_NAME);
        let mut open = OpenFile {
            file: File::create(&path)?,
            key: Arc::clone(key),
            bytes: 0,
            first_bytes: 0,
            next_login: 0,
            next_guess: GuessCursor::default(),
        };
        if let Err(error) = open.append_news(caches) {
            fs::remove_file(&path)?;
            return Err(error);
        }
        fs::rename(path, self.folder.join(FILE_NAME))?;
        File::open(&self.folder)?.sync_all()?;
        open.first_bytes = open.bytes;
        Ok(open)
    }
}

impl OpenFile {
    fn has_doubled(&self) -> bool {
        self.bytes > MIN_REWRITTEN_BYTES.max(2 * self.first_bytes)
    }

    fn append_news(&mut self, caches: &LoginCaches) -> io::Result<()> {
        let bytes_before = self.bytes;
        let mut has_more = true;
        while has_more {
            let page = caches.memory.table.page(self.next_login, true);
            self.next_login = page.next;
            has_more = page.has_more;
            if !page.entries.is_empty() {
                self.append(&SavedPart::Logins(page.entries))?;
            }
        }
        has_more = true;
        while has_more {
            let mut page = caches.guesses.page(self.next_guess);
            self.next_guess = page.next;
            has_more = page.has_more;
            // The other events depend on passwords.
            page.events.retain(|event| matches!(event, GuessEvent::Known { .. }));
            if !page.events.is_empty() {
                self.append(&SavedPart::KnownClients(page.events))?;
            }
        }
        if self.bytes > bytes_before {
            self.file.sync_data()?;
        }
        Ok(())
    }

    fn append(&mut self, part: &SavedPart) -> io::Result<()> {
        let plain = encode_frame(part).map_err(io::Error::other)?;
        let sealed = self.key.seal(Purpose::SavedLogins, plain);
        let sealed = sealed.ok_or_else(|| io::Error::other("the entries cannot be encrypted"))?;
        let length = u32::try_from(sealed.len()).map_err(io::Error::other)?.to_le_bytes();
        self.file.write_all(&length)?;
        self.file.write_all(&sealed)?;
        self.bytes += (length.len() + sealed.len()) as u64;
        Ok(())
    }
}

/// `None` at the end of the file, and for a part that does not open.
fn read_part(file: &mut BufReader<File>, key: &LoginKey) -> io::Result<Option<SavedPart>> {
    let mut length = [0; 4];
    match file.read_exact(&mut length) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
        result => result?,
    }
    let length = (u32::from_le_bytes(length) as usize).min(MAX_PART_BYTES);
    let mut sealed = Vec::with_capacity(length);
    file.take(length as u64).read_to_end(&mut sealed)?;
    let part = key
        .open(Purpose::SavedLogins, &mut sealed)
        .and_then(|plain| decode_frame(plain).ok());
    Ok(part.map(|(part, _)| part))
}

impl LoginCaches {
    /// Loads the file, unless that is done. Returns `false` while this node does not have the key. Blocking.
    pub(super) fn load(&self, store: &Store) -> bool {
        let mut state = self.saved.state.lock();
        if state.is_some() {
            return true;
        }
        let Some(key) = self.memory.key(store) else {
            return false;
        };
        if let Err(error) = self.saved.load(self, &key) {
            tracing::warn!(%error, "remembered logins not loaded");
        }
        *state = Some(FileState::Outdated);
        true
    }

    /// Writes what is new to the file, and returns whether that has worked. Blocking.
    pub fn save(&self, store: &Store) -> bool {
        let saved = self.memory.key(store).map_or(Ok(()), |key| self.saved.save(self, &key));
        if let Err(error) = &saved {
            tracing::warn!(%error, "remembered logins not saved");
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
