//! The handle on consensus: starts and stops it, proposes commands and reads its status.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::{EntryPayload, ReadPolicy};
use parking_lot::Mutex;
use portcullis_client::pb::v1::NodeRole;
use portcullis_model::auth::BoxFuture;
use portcullis_model::tasks::supervise;
use portcullis_store::disk::Disk;
use portcullis_store::journal::Journal;
use portcullis_store::{Outcome, Store};
use tokio::runtime;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use super::commit_notices::CommitNotices;
use super::elections::LeaderWatch;
use super::error::ProposeError;
use super::log_store::LogStore;
use super::lost_entries::LostEntries;
use super::network::ClientFactory;
use super::pre_votes::PreVotes;
use super::proposals::{CommittedProposal, Proposals};
use super::rollback::RollbackGuard;
use super::settings::Settings;
use super::snapshots::{Snapshots, newest_intact};
use super::state_machine::StateMachine;
use super::status::{Status, has_lost_quorum};
use super::timeouts::Timeouts;
use super::types::{Metrics, Proposal, Raft, RaftEntry, decode, revision};
use super::watchdog::Watchdog;
use super::{compaction, watchdog};
use crate::wire::{Peers, Transport};

/// Consensus has its own threads, so that password hashing and requests cannot delay heartbeats.
const THREADS: usize = 2;
/// How often a waiting request checks the quorum or the snapshot.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long stopping waits for work on the disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotTaken {
    /// The last entry that it contains.
    pub index: u64,
    pub bytes: u64,
}

/// The handle on consensus. Cheap to clone.
#[derive(Clone)]
pub struct Handle {
    pub(super) node: Arc<RaftNode>,
}

pub(super) struct RaftNode {
    pub(super) raft: Raft,
    proposals: Proposals,
    notices: CommitNotices,
    pub(super) timeouts: Timeouts,
    pub(super) pre_votes: PreVotes,
    pub(super) journal: Journal,
    pub(super) store: Store,
    pub(super) snapshots: Snapshots,
    pub(super) disk: Disk,
    pub(super) rollback_guard: RollbackGuard,
    pub(super) settings: Settings,
    /// When a leader has last called this node.
    pub(super) called_at: Mutex<Option<Instant>>,
    /// Locked while a snapshot is received.
    pub(super) receiving: tokio::sync::Mutex<()>,
    status_changes: watch::Receiver<u64>,
    watchdog: Watchdog,
    is_stopping: AtomicBool,
    threads: runtime::Handle,
    /// The owner of `threads`; `None` after the stop.
    runtime: Mutex<Option<Runtime>>,
}

impl RaftNode {
    /// Opens the storage, and starts openraft and the background tasks. Must run on the threads of consensus.
    async fn start(
        settings: Settings,
        journal: Journal,
        store: Store,
        snapshots: PathBuf,
        disk: Disk,
        transport: impl Transport,
        api_threads: runtime::Handle,
    ) -> Result<Self, ProposeError> {
        let config = settings.to_config()?;
        let snapshots = Snapshots::open(snapshots).map_err(ProposeError::stopped)?;
        store.watch_disk(disk.clone());
        let machine = StateMachine::open(store.clone(), journal.clone(), snapshots.clone());
        let machine = machine.await.map_err(ProposeError::stopped)?;

        let election_min = Duration::from_millis(settings.election_min_ms);
        let pre_votes = PreVotes::new(journal.clone(), election_min);
        let timeouts = Timeouts::new(election_min);
        let notices = CommitNotices::new();
        let log = LogStore::new(journal.clone(), pre_votes.clone());
        let clients = ClientFactory {
            transport: transport.clone(),
            timeouts: timeouts.clone(),
            notices: notices.clone(),
            pre_votes: pre_votes.clone(),
        };
        let raft = Raft::new(journal.identity().node_id, config, clients, log, machine);
        let raft = raft.await.map_err(ProposeError::stopped)?;
        // The metrics are empty until the first response.
        raft.with_raft_state(|_| ()).await.map_err(ProposeError::stopped)?;

        let rollback_guard = RollbackGuard::open(&raft, &journal, &disk).map_err(ProposeError::stopped)?;
        tokio::spawn(rollback_guard.clone().run(transport.clone()));
        let leader_watch = LeaderWatch {
            raft: raft.clone(),
            transport,
            settings: settings.clone(),
            pre_votes: pre_votes.clone(),
        };
        tokio::spawn(supervise("elections", leader_watch, LeaderWatch::run));
        tokio::spawn(supervise("disk-space", disk.clone(), watchdog::update_disk));
        let state = (
            raft.clone(),
            journal.clone(),
            store.clone(),
            snapshots.clone(),
            settings.clone(),
        );
        tokio::spawn(supervise(
            "compaction",
            state,
            |(raft, journal, store, snapshots, settings)| compaction::run(raft, journal, store, snapshots, settings),
        ));

        Ok(Self {
            proposals: Proposals::start(raft.clone()),
            status_changes: watchdog::watch_status(&raft),
            watchdog: Watchdog::start(api_threads, &raft, &journal).map_err(ProposeError::stopped)?,
            called_at: Mutex::default(),
            receiving: tokio::sync::Mutex::default(),
            is_stopping: AtomicBool::new(false),
            threads: runtime::Handle::current(),
            runtime: Mutex::default(),
            notices,
            timeouts,
            pre_votes,
            raft,
            journal,
            store,
            snapshots,
            disk,
            rollback_guard,
            settings,
        })
    }
}

impl Handle {
    /// Starts consensus, even if the node belongs to no cluster yet. `snapshots` is the folder of snapshot files. `disk` is that of
    /// journal, store and snapshots. If the caller's runtime hangs later, this node hands over the leadership.
    pub fn start(
        settings: &Settings,
        journal: Journal,
        store: Store,
        snapshots: PathBuf,
        disk: Disk,
        peers: Peers,
    ) -> BoxFuture<'_, Result<Self, ProposeError>> {
        Box::pin(Self::start_with(settings, journal, store, snapshots, disk, peers))
    }

    /// Like [`Self::start`], for any transport. Each crate that called this would compile all of openraft again.
    pub(super) async fn start_with(
        settings: &Settings,
        journal: Journal,
        store: Store,
        snapshots: PathBuf,
        disk: Disk,
        transport: impl Transport,
    ) -> Result<Self, ProposeError> {
        let runtime = runtime::Builder::new_multi_thread()
            .worker_threads(THREADS)
            .thread_name("raft")
            .enable_all()
            .build()
            .map_err(ProposeError::stopped)?;
        let api_threads = runtime::Handle::current();
        let start = RaftNode::start(
            settings.clone(),
            journal,
            store,
            snapshots,
            disk,
            transport,
            api_threads,
        );
        let started = runtime.spawn(start).await;
        match started.map_err(ProposeError::stopped).flatten() {
            Ok(mut node) => {
                node.runtime = Mutex::new(Some(runtime));
                Ok(Self { node: Arc::new(node) })
            }
            Err(error) => {
                // Dropping a runtime waits, which is forbidden on an async thread.
                runtime.shutdown_background();
                Err(error)
            }
        }
    }

    /// The newest snapshot in a folder that is not damaged, for `Store::open`. Changes nothing. Blocking.
    pub fn newest_snapshot(folder: &Path) -> Option<PathBuf> {
        newest_intact(folder, |_| ()).map(|(path, _)| path)
    }

    /// Commits an encoded [`Envelope`](portcullis_store::Envelope) and applies it on this node, which must be the leader.
    pub async fn propose(&self, envelope: Bytes, timeout: Duration) -> Result<Outcome, ProposeError> {
        Ok(self.commit(envelope, timeout).await?.outcome)
    }

    /// Works like [`Self::propose`], and also returns the revision of the entry.
    pub async fn commit(&self, envelope: Bytes, timeout: Duration) -> Result<CommittedProposal, ProposeError> {
        let bytes = envelope.len();
        let limit = self.node.settings.max_proposal_bytes;
        if bytes > limit {
            return Err(ProposeError::TooLarge { bytes, limit });
        }
        // The only voter may lead before the other nodes could tell it that its data folder is an older copy.
        if let Some(lost) = self.lost_entries()
            && self.status().role == NodeRole::Leader
        {
            return Err(ProposeError::Refused(lost.to_string()));
        }
        // Pinned here, because each layer that takes the future by value would hold a copy of it.
        let committed = pin!(self.node.proposals.commit(Proposal(envelope)));
        self.wait_with_quorum(timeout, committed).await
    }

    /// Tells the followers of all commits without delay, because one of them waits for that.
    pub fn announce_commits(&self) {
        self.node.notices.hurry();
    }

    /// Gives the other nodes the time that the slowest disk among them needs for entries and votes.
    pub fn set_slowest_sync(&self, millis: u64) {
        self.node.timeouts.set_slowest_sync(millis);
    }

    /// Gives the voters the time that the most distant one needs for its answers.
    pub fn set_round_trip(&self, millis: u64) {
        self.node.timeouts.set_round_trip(millis);
    }

    /// While another voter would serve more nodes as the leader, this one does not campaign.
    pub fn set_better_candidate(&self, exists: bool) {
        self.node.pre_votes.set_better_candidate(exists);
    }

    /// The encoded envelope that was committed at a revision. `None` if the log no longer has it.
    pub async fn envelope_at(&self, revision: u64) -> Option<Bytes> {
        let journal = self.node.journal.clone();
        let index = revision.checked_sub(1)?;
        let entries = tokio::task::spawn_blocking(move || journal.read(index..revision, 0));
        let (_, bytes) = entries.await.ok()?.ok()?.pop()?;
        match decode::<RaftEntry>(&bytes).ok()?.payload {
            EntryPayload::Normal(Proposal(envelope)) => Some(envelope),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        }
    }

    /// The entry that a node must have applied before a linearizable read. A majority confirms that this node still leads.
    pub async fn read_index(&self, timeout: Duration) -> Result<u64, ProposeError> {
        #[cfg(feature = "planted-faults")]
        if std::env::var("PLANTED_FAULT").is_ok_and(|fault| fault == "read-without-quorum") {
            return Ok(self.status().applied_index);
        }
        // A lease would be faster, but reads would then depend on the clocks and timers of all voters.
        let raft = self.node.raft.clone();
        let confirm = async move { raft.get_read_log_id(ReadPolicy::ReadIndex).await };
        let (read, _) = self.with_quorum(timeout, confirm).await?;
        Ok(revision(Some(read.log_id())))
    }

    /// Writes a snapshot now and purges the log before it.
    pub async fn take_snapshot(&self, timeout: Duration) -> Result<SnapshotTaken, ProposeError> {
        let applied = self.status().applied_index;
        if applied == 0 {
            let why = "there is nothing to take a snapshot of".to_owned();
            return Err(ProposeError::Refused(why));
        }
        let raft = self.node.raft.clone();
        let snapshots = self.node.snapshots.clone();
        let start = Instant::now();
        let snapshot = async move {
            let mut ticks = tokio::time::interval(CHECK_INTERVAL);
            // A snapshot that was begun earlier may lack entries, and the file of an older one may be gone. Then another one is requested.
            loop {
                let index = revision(raft.metrics().borrow_watched().snapshot.as_ref());
                if index >= applied
                    && let Some(bytes) = compaction::check_file(snapshots.path(index)).await
                {
                    return Ok(SnapshotTaken { index, bytes });
                }
                if let Some(error) = snapshots.failure.error_since(start) {
                    return Err(ProposeError::Refused(format!("the snapshot failed: {error}")));
                }
                raft.trigger().snapshot().await.map_err(ProposeError::stopped)?;
                ticks.tick().await;
            }
        };
        self.with_timeout(timeout, snapshot).await
    }

    /// Opens the file of a snapshot if its checksum is right.
    pub async fn open_snapshot(&self, index: u64) -> std::io::Result<tokio::fs::File> {
        let path = self.node.snapshots.path(index);
        let file = tokio::fs::File::open(&path).await?;
        tokio::task::spawn_blocking(move || Store::verify_snapshot(&path))
            .await?
            .map_err(std::io::Error::other)?;
        Ok(file)
    }

    /// Whether the cluster has a quorum, if the next confirmation by a majority is `overdue`. A leader notices a loss sooner.
    pub fn has_quorum(&self, overdue: Duration) -> bool {
        let limit = self.node.timeouts.quorum();
        overdue <= self.election_timeout() && !has_lost_quorum(&self.metrics(), limit)
    }

    pub fn status(&self) -> Status {
        Status::from(&*self.node.raft.metrics().borrow_watched())
    }

    /// The leader in [`Handle::status`], without a copy of the membership.
    pub fn leader(&self) -> Option<u64> {
        self.node.raft.metrics().borrow_watched().current_leader
    }

    pub fn term(&self) -> u64 {
        self.node.raft.metrics().borrow_watched().current_term
    }

    /// A counter that changes with the role, the term, the leader and the members in [`Handle::status`].
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.node.status_changes.clone()
    }

    /// Why the last snapshot could not be written or installed, until one succeeds.
    pub fn snapshot_error(&self) -> Option<String> {
        self.node.snapshots.failure.error()
    }

    /// Fails until the other nodes have confirmed that this data folder is no older copy.
    pub fn require_complete_log(&self) -> Result<(), String> {
        self.node.rollback_guard.check_leading()
    }

    /// Acknowledged entries that this node or the cluster has lost, because a data folder was restored from an older copy.
    pub fn lost_entries(&self) -> Option<LostEntries> {
        self.node.rollback_guard.lost_entries()
    }

    pub fn settings(&self) -> &Settings {
        &self.node.settings
    }

    pub fn disk(&self) -> &Disk {
        &self.node.disk
    }

    pub fn journal(&self) -> &Journal {
        &self.node.journal
    }

    pub fn store(&self) -> &Store {
        &self.node.store
    }

    /// The threads of consensus, which must not be blocked.
    pub fn runtime(&self) -> &runtime::Handle {
        &self.node.threads
    }

    /// Returns the reason when consensus fails for good. The process must end then.
    pub async fn failed(&self) -> String {
        // Both channels close when consensus ends. The metrics have the reason, but would wake this thread for each write.
        let mut snapshots = self.node.raft.watch_snapshot_progress();
        while snapshots.changed().await.is_ok() {}
        let mut changes = self.node.raft.server_metrics();
        while changes.changed().await.is_ok() {}
        let why = match self.metrics().running_state {
            Err(fatal) => fatal.to_string(),
            Ok(()) => "consensus has ended".to_owned(),
        };
        if self.node.is_stopping.load(Ordering::Acquire) {
            return std::future::pending().await;
        }
        why
    }

    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.node.is_stopping.store(true, Ordering::Release);
            self.node.watchdog.stop();
            let raft = self.node.raft.clone();
            let stop = async move { raft.shutdown().await.map_err(ProposeError::stopped) };
            if let Err(error) = self.run(stop).await.flatten() {
                tracing::warn!(%error, "consensus did not stop cleanly");
            }
            let runtime = self.node.runtime.lock().take();
            if let Some(runtime) = runtime {
                // This waits for work on the disk, which is forbidden on an async thread.
                let _ = tokio::task::spawn_blocking(move || runtime.shutdown_timeout(STOP_TIMEOUT)).await;
            }
        })
    }

    pub(super) fn metrics(&self) -> Metrics {
        self.node.raft.metrics().borrow_watched().clone()
    }

    /// The longest time that a follower waits for its leader.
    pub(super) fn election_timeout(&self) -> Duration {
        Duration::from_millis(self.node.settings.election_max_ms)
    }

    /// Runs a task on the threads of consensus. Fails if they have stopped.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, ProposeError> {
        self.node.threads.spawn(task).await.map_err(ProposeError::stopped)
    }

    /// Runs a task for at most `timeout`. After a timeout it is unknown what it has done or will still do.
    pub(super) async fn with_timeout<T: Send + 'static>(
        &self,
        timeout: Duration,
        task: impl Future<Output = Result<T, ProposeError>> + Send + 'static,
    ) -> Result<T, ProposeError> {
        let limited = async move { tokio::time::timeout(timeout, task).await };
        self.run(limited).await?.unwrap_or(Err(ProposeError::NoQuorum))
    }
}

impl Drop for RaftNode {
    fn drop(&mut self) {
        self.watchdog.stop();
        // Dropping a runtime waits, which is forbidden on an async thread.
        if let Some(runtime) = self.runtime.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}
