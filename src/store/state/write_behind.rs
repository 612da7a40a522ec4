//! Writes applied changes to sled in the background, in one batch about once a second. After a crash, the log has what is missing.
//!
//! sled keeps its first error for good. So after an error nothing more is written, and the node goes on from memory.

use std::collections::BTreeMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use sled::IVec;

use super::database::{Database, Writes};
use super::key;
use crate::error::StoreError;

const INTERVAL: Duration = Duration::from_secs(1);
/// So many bytes are written at once, without waiting for the interval.
const BATCH_BYTES: usize = 2 << 20;
/// If more bytes are queued, apply waits for sled.
const MAX_WAITING_BYTES: usize = 16 << 20;
/// sled needs many times the bytes of a batch in memory. More than this is written value by value.
const MAX_ATOMIC_BYTES: usize = MAX_WAITING_BYTES + BATCH_BYTES;
/// This stands for the applied index meanwhile. After a crash, the store is built again from the snapshot and the log.
pub(crate) const UNFINISHED: &[u8] = b"unfinished";

pub(crate) struct WriteBehind {
    backlog: Arc<Backlog>,
    thread: Option<JoinHandle<()>>,
}

struct Backlog {
    database: Arc<Database>,
    waiting: Mutex<QueuedWrites>,
    is_due: Condvar,
    /// Held while a batch is written, so that batches keep their order.
    writing: Mutex<()>,
}

/// The queued changes. They always cover whole runs of entries, so that sled holds the state at some index.
#[derive(Default)]
struct QueuedWrites {
    values: BTreeMap<Vec<u8>, Option<IVec>>,
    bytes: usize,
    is_stopping: bool,
}

impl WriteBehind {
    pub(crate) fn start(database: Arc<Database>) -> Result<Self, StoreError> {
        let backlog = Arc::new(Backlog {
            database,
            waiting: Mutex::default(),
            is_due: Condvar::new(),
            writing: Mutex::default(),
        });
        let shared = Arc::clone(&backlog);
        let builder = std::thread::Builder::new().name("store".to_owned());
        let thread = builder.spawn(move || shared.keep_writing());
        Ok(Self {
            backlog,
            thread: Some(thread.map_err(StoreError::io("start a thread"))?),
        })
    }

    /// Queues the changes of a run, unless an earlier batch was lost. Blocks if sled is far behind.
    pub(crate) fn add(&self, writes: Writes) {
        if self.backlog.database.failure.get().is_some() {
            return;
        }
        let size = |value: &Option<IVec>| value.as_ref().map_or(0, |value| value.len());
        let mut waiting = self.backlog.waiting.lock();
        for (key, value) in writes {
            let key_bytes = key.len();
            waiting.bytes += key_bytes + size(&value);
            if let Some(old) = waiting.values.insert(key, value) {
                waiting.bytes -= key_bytes + size(&old);
            }
        }
        let bytes = waiting.bytes;
        drop(waiting);
        if bytes > MAX_WAITING_BYTES {
            let _recorded = self.backlog.flush();
        } else if bytes >= BATCH_BYTES {
            self.backlog.is_due.notify_one();
        }
    }

    /// Whether a small run can be added without blocking.
    pub(crate) fn has_room(&self) -> bool {
        self.backlog.waiting.lock().bytes < MAX_WAITING_BYTES / 2
    }

    /// Returns a function that makes everything durable that was added before its call. It blocks, but needs no lock of the caller.
    pub(crate) fn syncer(&self) -> impl FnOnce() -> Result<(), StoreError> + use<> {
        let backlog = Arc::clone(&self.backlog);
        move || {
            backlog.flush()?;
            backlog.record_failure_of(|| backlog.database.sync())
        }
    }

    /// Gives sled all that waits. Blocking.
    pub(crate) fn flush(&self) -> Result<(), StoreError> {
        self.backlog.flush()
    }
}

impl Drop for WriteBehind {
    fn drop(&mut self) {
        self.backlog.waiting.lock().is_stopping = true;
        self.backlog.is_due.notify_one();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Backlog {
    fn keep_writing(&self) {
        loop {
            let must_wait = |waiting: &mut QueuedWrites| !waiting.is_stopping && waiting.bytes < BATCH_BYTES;
            let mut waiting = self.waiting.lock();
            self.is_due.wait_while_for(&mut waiting, must_wait, INTERVAL);
            let is_stopping = waiting.is_stopping;
            drop(waiting);
            if is_stopping || self.flush().is_err() {
                return;
            }
        }
    }

    fn flush(&self) -> Result<(), StoreError> {
        let _writing = self.writing.lock();
        let mut waiting = self.waiting.lock();
        let bytes = std::mem::take(&mut waiting.bytes);
        let values = std::mem::take(&mut waiting.values);
        drop(waiting);
        if let Some(why) = self.database.failure.get() {
            return Err(StoreError::io("write the database")(io::Error::other(why.clone())));
        }
        if values.is_empty() {
            return Ok(());
        }
        self.record_failure_of(|| self.write(values, bytes))
    }

    fn record_failure_of(&self, step: impl FnOnce() -> Result<(), StoreError>) -> Result<(), StoreError> {
        let result = catch_unwind(AssertUnwindSafe(step));
        let result = result.unwrap_or_else(|_| Err(StoreError::damaged("database", "sled panicked while writing it")));
        if let Err(error) = &result
            && self.database.failure.set(error.to_string()).is_ok()
        {
            tracing::error!(%error, "database not written; the node goes on from memory, and keeps its whole log");
        }
        result
    }

    fn write(&self, mut values: BTreeMap<Vec<u8>, Option<IVec>>, bytes: usize) -> Result<(), StoreError> {
        if bytes <= MAX_ATOMIC_BYTES {
            return self.database.write(values);
        }
        let applied_index = values.remove_entry([key::META].as_slice());
        self.database.write([(vec![key::META], Some(UNFINISHED.into()))])?;
        self.database.write_each(values)?;
        self.database.write(applied_index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start() -> (tempfile::TempDir, Arc<Database>, WriteBehind) {
        let dir = tempfile::tempdir().unwrap();
        let database = Arc::new(Database::open(dir.path().to_owned(), 1 << 20).unwrap());
        (dir, Arc::clone(&database), WriteBehind::start(database).unwrap())
    }

    #[test]
    fn a_change_reaches_sled_without_a_further_call() {
        let (_dir, database, behind) = start();
        let mut changes = database.read(|db| Ok(db.watch_prefix(b"a"))).unwrap();
        behind.add(vec![(b"a".to_vec(), Some("1".into()))]);
        // sled tells subscribers nothing of a batch in some versions, so the timeout only paces the loop.
        let is_stored = (0..600).any(|_| {
            let _ = changes.next_timeout(Duration::from_millis(100));
            database.read(|db| Ok(db.contains_key(b"a")?)).unwrap()
        });
        assert!(is_stored);
    }

    #[test]
    fn the_backlog_has_a_limit() {
        let (_dir, _database, behind) = start();
        let value = IVec::from(vec![0; 8 << 10]);
        let writes = (0..3000_u32).map(|key| (key.to_be_bytes().to_vec(), Some(value.clone())));
        behind.add(writes.collect());
        assert_eq!(behind.backlog.waiting.lock().bytes, 0);
    }

    #[test]
    fn after_a_lost_batch_nothing_more_is_queued_or_called_durable() {
        let (_dir, database, behind) = start();
        database.close();
        behind.add(vec![(b"a".to_vec(), None)]);
        assert!(behind.flush().is_err());
        behind.add(vec![(b"b".to_vec(), None)]);
        assert_eq!(behind.backlog.waiting.lock().bytes, 0);
        assert!(behind.syncer()().is_err() && database.failure.get().is_some());
    }
}
