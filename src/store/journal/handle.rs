//! The handle on the journal: reads it, and queues changes for the writer thread.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::error::JournalError;
use super::file::{JournalChange, JournalFile};
use super::log_view::{EntryLocation, LogView, PurgedEntry};
use super::sync_times::SyncTimes;
use super::writer::{self, WriteJob};

/// A full queue blocks callers until the disk catches up.
const MAX_QUEUED: usize = 1024;
/// A commit that takes longer is logged, because all writes have waited for it.
const SLOW_COMMIT: Duration = Duration::from_millis(500);
/// The disk hangs if a commit takes this much longer than [`MAX_SYNCS`] usual syncs.
const HANGS_AFTER: Duration = Duration::from_secs(1);
/// A vote takes two syncs, and the file may have to grow.
const MAX_SYNCS: u32 = 3;

/// Limits of the journal.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Bytes of entries in one commit, at most.
    pub commit_bytes: usize,
    /// Bytes of the newest entries that are kept in memory for the followers.
    pub tail_bytes: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            commit_bytes: 4 << 20,
            tail_bytes: 8 << 20,
        }
    }
}

/// Which node this is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeIdentity {
    pub node_id: u64,
    /// A random number, drawn when the folder was created, so that a wiped node differs from the one before. Never 0.
    pub incarnation: u64,
    /// `None` until the node joins a cluster.
    pub cluster_id: Option<String>,
}

/// What the journal contains besides log entries. The `raft` module encodes all values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JournalContents {
    pub vote: Option<Bytes>,
    /// The last committed log id; may be older than the real one.
    pub committed: Option<Bytes>,
    /// The log id of the last purged entry.
    pub purged: Option<Bytes>,
    /// The last entry with its index.
    pub last: Option<(u64, Bytes)>,
    /// Up to which entry each node is known to have had the log on disk.
    pub marks: Option<Bytes>,
}

/// The journal. Cheap to clone. It has no `Debug`, because entries contain password hashes and settings.
#[derive(Clone)]
pub struct Journal {
    shared: Arc<SharedJournal>,
    queue: Arc<Mutex<WriteQueue>>,
}

/// The lock of the queue keeps the order of changes in the view and in the file the same.
struct WriteQueue {
    /// `None` once the journal is closed.
    jobs: Option<SyncSender<WriteJob>>,
    next_number: u64,
    writer: Option<JoinHandle<()>>,
}

/// What the handles share with the writer thread.
pub(super) struct SharedJournal {
    view: Mutex<LogView>,
    /// `None` once the journal is closed.
    file: RwLock<Option<JournalFile>>,
    /// When the running commit began.
    committing_since: Mutex<Option<Instant>>,
    sync_times: Mutex<SyncTimes>,
    /// The result of the last check of the path.
    displacement: Mutex<Option<String>>,
    pub(super) is_closing: AtomicBool,
}

impl Journal {
    /// Opens or creates the journal. Other processes cannot open it until it is closed. Blocking.
    pub fn open(dir: &Path, node_id: u64, settings: &Settings) -> Result<Self, JournalError> {
        Self::start(|| JournalFile::open(dir, node_id), Some(node_id), settings)
    }

    /// Opens a copy in memory, and changes nothing in the folder. Its node cannot start until the copy is closed. Blocking.
    pub fn open_copy(dir: &Path) -> Result<Self, JournalError> {
        Self::start(|| JournalFile::open_copy(dir), None, &Settings::default())
    }

    pub fn exists(dir: &Path) -> bool {
        JournalFile::exists(dir)
    }

    fn start(
        open: impl FnOnce() -> Result<JournalFile, JournalError>,
        node_id: Option<u64>,
        settings: &Settings,
    ) -> Result<Self, JournalError> {
        let load = || open().and_then(|file| Ok((file.load(node_id, settings.tail_bytes)?, file)));
        // redb panics on some kinds of damage, such as a file that is cut short.
        let loaded = catch_unwind(AssertUnwindSafe(load));
        let (view, file) = loaded.map_err(|_| JournalError::Damaged("redb panicked while reading it".to_owned()))??;
        let shared = Arc::new(SharedJournal {
            view: Mutex::new(view),
            file: RwLock::new(Some(file)),
            committing_since: Mutex::new(None),
            sync_times: Mutex::default(),
            displacement: Mutex::default(),
            is_closing: AtomicBool::new(false),
        });
        let (jobs, queued) = sync_channel(MAX_QUEUED);
        let journal = Arc::clone(&shared);
        let commit_bytes = settings.commit_bytes;
        let writer = std::thread::Builder::new()
            .name("journal".to_owned())
            .spawn(move || writer::run(&journal, &queued, commit_bytes))
            .map_err(|why| JournalError::io("start its writer", why))?;
        let queue = WriteQueue {
            jobs: Some(jobs),
            next_number: 1,
            writer: Some(writer),
        };
        Ok(Self {
            shared,
            queue: Arc::new(Mutex::new(queue)),
        })
    }

    pub fn identity(&self) -> NodeIdentity {
        self.shared.view.lock().identity.clone()
    }

    /// Whether this node has ever had a log entry, and so is or was a member of a cluster.
    pub fn has_log(&self) -> bool {
        let view = self.shared.view.lock();
        view.last.is_some() || view.purged.is_some()
    }

    /// The index of the oldest entry that was not purged.
    pub fn first_index(&self) -> u64 {
        self.shared.view.lock().first
    }

    /// Joins a cluster, durably. Refused if the node belongs to another one. Blocking.
    pub fn adopt(&self, cluster_id: &str) -> Result<(), JournalError> {
        // The queue stays locked until the identity is on disk, because only then the next call sees it.
        let mut queue = self.open_queue()?;
        let mut identity = self.identity();
        if let Some(present) = identity.cluster_id.filter(|present| present != cluster_id) {
            let why = format!("it belongs to cluster `{present}`, not to `{cluster_id}`");
            return Err(JournalError::Refused(why));
        }
        identity.cluster_id = Some(cluster_id.to_owned());
        let (sender, written) = sync_channel(1);
        let done = move || {
            let _ = sender.send(());
        };
        queue.push(JournalChange::Identity(identity), Some(Box::new(done)))?;
        written.recv().map_err(|_| JournalError::closed())
    }

    pub fn contents(&self) -> Result<JournalContents, JournalError> {
        let (contents, last) = {
            let view = self.shared.view.lock();
            let contents = JournalContents {
                vote: view.vote.clone(),
                committed: view.committed.clone(),
                purged: view.purged.as_ref().map(|purged| purged.position.clone()),
                last: None,
                marks: view.marks.clone(),
            };
            (contents, view.last)
        };
        let last = match last {
            Some(last) => self.read(last..last.saturating_add(1), 0)?.pop(),
            None => None,
        };
        Ok(JournalContents { last, ..contents })
    }

    /// Queues entries with their indexes. They can be read at once. `done` is called when they are on disk, in the order of the calls.
    /// If they cannot be written, the process ends. After [`Journal::close`] nothing is appended and `done` is never called.
    pub fn append(&self, entries: Vec<(u64, Bytes)>, done: Box<dyn FnOnce() + Send>) {
        let appended = self.open_queue().and_then(|mut queue| {
            self.shared.view.lock().append(queue.next_number, &entries);
            queue.push(JournalChange::Append(entries), Some(done))
        });
        if appended.is_err() {
            tracing::warn!("entries were appended after the journal was closed");
        }
    }

    pub async fn save_vote(&self, vote: Bytes) -> Result<(), JournalError> {
        self.save(JournalChange::Vote(vote)).await
    }

    /// Replaces the saved vote by one for the same candidate and term. That promises nothing new, so it does not wait for the disk.
    pub fn save_won_vote(&self, vote: Bytes) -> Result<(), JournalError> {
        let mut queue = self.open_queue()?;
        self.shared.view.lock().vote = Some(vote.clone());
        queue.push(JournalChange::WonVote(vote), None)
    }

    /// Returns when the marks, and all entries that were appended before, are on disk.
    pub async fn save_marks(&self, marks: Bytes) -> Result<(), JournalError> {
        self.save(JournalChange::Marks(marks)).await
    }

    async fn save(&self, change: JournalChange) -> Result<(), JournalError> {
        let written = self.open_queue()?.push_awaited(change)?;
        written.await.map_err(|_| JournalError::closed())
    }

    /// Keeps the committed log id in memory until the next commit, and never waits for the disk.
    pub fn save_committed(&self, committed: Option<Bytes>) {
        let mut view = self.shared.view.lock();
        view.committed = committed;
        view.has_new_committed = true;
    }

    /// Deletes the entries after `index`, and returns when that is on disk.
    pub async fn truncate_after(&self, index: Option<u64>) -> Result<(), JournalError> {
        let first = index.map_or(0, |index| index.saturating_add(1));
        let written = {
            let mut queue = self.open_queue()?;
            self.shared.view.lock().truncate_from(first);
            queue.push_awaited(JournalChange::TruncateFrom(first))?
        };
        written.await.map_err(|_| JournalError::closed())
    }

    /// Deletes the entries up to `index`, whose log id is `position`. On disk at the latest with the next append.
    pub fn purge(&self, index: u64, position: Bytes) -> Result<(), JournalError> {
        let mut queue = self.open_queue()?;
        self.shared.view.lock().purge(index, position.clone());
        queue.push(JournalChange::Purge(PurgedEntry { index, position }), None)
    }

    /// Reads entries of the range: at least one if there is any, up to about `max_bytes`.
    pub fn read(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<(u64, Bytes)>, JournalError> {
        loop {
            let (location, version) = {
                let view = self.shared.view.lock();
                (view.find(&range, max_bytes), view.version)
            };
            let in_file = match location {
                EntryLocation::Memory(entries) => return Ok(entries),
                EntryLocation::File(range) => range,
            };
            let first = in_file.start;
            let entries = self.shared.with_file(|file| file.read(in_file, max_bytes));
            // Entries that were deleted in the meantime are not missing.
            if self.shared.view.lock().version == version {
                let entries = entries?;
                if entries.is_empty() {
                    return Err(JournalError::Damaged(format!("entry {first} is missing")));
                }
                return Ok(entries);
            }
        }
    }

    /// How long the running commit has taken so far; zero if there is none.
    pub fn stalled_for(&self) -> Duration {
        let since = *self.shared.committing_since.lock();
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Whether the running commit takes much longer than is usual for this disk.
    pub fn hangs(&self) -> bool {
        let stalled_for = self.stalled_for();
        stalled_for > HANGS_AFTER
            && stalled_for > HANGS_AFTER + self.sync_times().usual().unwrap_or_default() * MAX_SYNCS
    }

    /// What has happened, if the journal is no longer the file at its path. No change is reported as written until it is back.
    pub fn displacement(&self) -> Option<String> {
        self.shared.displacement.lock().clone()
    }

    pub fn is_displaced(&self) -> bool {
        self.shared.displacement.lock().is_some()
    }

    pub fn sync_times(&self) -> SyncTimes {
        self.shared.sync_times.lock().clone()
    }

    pub fn disk_bytes(&self) -> u64 {
        self.shared.with_file(|file| Ok(file.disk_bytes())).unwrap_or(0)
    }

    /// Writes everything that is queued and closes the file. Blocking.
    pub fn close(&self) {
        self.shared.is_closing.store(true, Ordering::Relaxed);
        let writer = {
            let mut queue = self.queue.lock();
            queue.jobs = None;
            queue.writer.take()
        };
        if writer.is_some_and(|writer| writer.join().is_err()) {
            tracing::error!("the journal's writer panicked");
        }
        // Releases the lock of the folder.
        *self.shared.file.write() = None;
    }

    fn open_queue(&self) -> Result<MutexGuard<'_, WriteQueue>, JournalError> {
        let queue = self.queue.lock();
        if queue.jobs.is_none() {
            return Err(JournalError::closed());
        }
        Ok(queue)
    }
}

impl WriteQueue {
    /// The receiver gets its value when the change is on disk.
    fn push_awaited(&mut self, change: JournalChange) -> Result<oneshot::Receiver<()>, JournalError> {
        let (sender, written) = oneshot::channel();
        let done = move || {
            let _ = sender.send(());
        };
        self.push(change, Some(Box::new(done)))?;
        Ok(written)
    }

    fn push(&mut self, change: JournalChange, done: Option<Box<dyn FnOnce() + Send>>) -> Result<(), JournalError> {
        let number = self.next_number;
        self.next_number += 1;
        let jobs = self.jobs.as_ref().ok_or_else(JournalError::closed)?;
        let job = WriteJob { number, change, done };
        jobs.send(job).map_err(|_| JournalError::closed())
    }
}

impl SharedJournal {
    pub(super) fn with_file<T>(
        &self,
        act: impl FnOnce(&JournalFile) -> Result<T, JournalError>,
    ) -> Result<T, JournalError> {
        let file = self.file.read();
        act(file.as_ref().ok_or_else(JournalError::closed)?)
    }

    /// Commits the changes, and lets [`Journal::stalled_for`] see how long that takes.
    pub(super) fn commit(&self, changes: &[JournalChange]) -> Result<(), JournalError> {
        let started = Instant::now();
        *self.committing_since.lock() = Some(started);
        let sync_time = self.with_file(|file| file.commit(changes))?;
        self.sync_times.lock().record(sync_time);
        *self.committing_since.lock() = None;
        let took = started.elapsed();
        if took > SLOW_COMMIT {
            tracing::warn!(?took, "a commit of the journal was slow: the disk is overloaded");
        }
        Ok(())
    }

    /// Checks whether the path still leads to the open file, and logs a change.
    pub(super) fn check_path(&self) -> Result<bool, JournalError> {
        let found = self.with_file(|file| Ok(file.displacement()))?;
        let before = std::mem::replace(&mut *self.displacement.lock(), found.clone());
        match &found {
            _ if found == before => {}
            Some(why) => tracing::error!(why, "journal lost; this node confirms no write"),
            None => tracing::info!("journal found again"),
        }
        Ok(found.is_none())
    }

    /// The committed log id, if it was not written since it has changed.
    pub(super) fn take_new_committed(&self) -> Option<JournalChange> {
        let mut view = self.view.lock();
        if !view.has_new_committed {
            return None;
        }
        view.has_new_committed = false;
        Some(JournalChange::Committed(view.committed.clone()))
    }

    /// Shows values that are on disk now, with everything up to the job `last`.
    pub(super) fn show_written(&self, last: u64, changes: Vec<JournalChange>) {
        let mut view = self.view.lock();
        for change in changes {
            match change {
                JournalChange::Vote(vote) => view.vote = Some(vote),
                JournalChange::Identity(identity) => view.identity = identity,
                JournalChange::Marks(marks) => view.marks = Some(marks),
                _ => {}
            }
        }
        view.free_recent(last);
    }
}
