//! Whether this node answers logins.

use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{BoxFuture, Clock as _, Instant, KeyRing as _};
use tokio::sync::{SetOnce, watch};

use crate::background::ticks_every;
use crate::error::ClusterError;
use crate::handle::{Cluster, Inner};
use crate::raft::SnapshotProgress;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The leader calls several times a second. After this time without a call, it cannot reach this node.
const UNREACHED_AFTER: Duration = Duration::from_secs(5);
/// A load balancer checks at least this often.
const BALANCED_FOR: Duration = Duration::from_secs(60);

pub(crate) struct ReadinessState {
    /// The result of the last check.
    pub(crate) is_ready: watch::Sender<bool>,
    /// This is set when the node first catches up with a leader after its start.
    pub(crate) caught_up: SetOnce<()>,
    is_stopping: AtomicBool,
    /// Whether another voter is connected to a majority, while this one is not.
    pub(crate) has_better_leader: AtomicBool,
    /// Since when a leader has answered each probe of this node.
    answered_since: Mutex<Option<Instant>>,
    /// When a load balancer has last asked whether this node is ready.
    asked_at: Mutex<Option<Instant>>,
}

impl ReadinessState {
    pub(crate) fn new() -> Self {
        Self {
            is_ready: watch::Sender::new(false),
            caught_up: SetOnce::new(),
            is_stopping: AtomicBool::new(false),
            has_better_leader: AtomicBool::new(false),
            answered_since: Mutex::default(),
            asked_at: Mutex::default(),
        }
    }
}

impl Cluster {
    /// `Ok` if this node answers logins: it is a member, has caught up since its start, is not stale and is not stopping.
    /// A node that the leader cannot reach is not ready either, although it answers logins until it is stale.
    pub fn ready(&self) -> Result<(), ClusterError> {
        self.serving()?;
        self.inner.check_wanted()
    }

    /// Like [`Cluster::ready`], but the node may be stale, unreached or stopping. A quorum can still confirm a read then.
    pub(crate) fn serving(&self) -> Result<(), ClusterError> {
        // Every login calls this. The reason is worked out only if there is one.
        if *self.inner.readiness.is_ready.borrow() {
            return Ok(());
        }
        self.inner.check_serving()
    }

    /// Returns a channel that follows [`Cluster::ready`].
    pub fn watch_ready(&self) -> watch::Receiver<bool> {
        self.inner.readiness.is_ready.subscribe()
    }

    /// Waits until this node has caught up with a leader for the first time since its start.
    pub async fn caught_up(&self) {
        self.inner.readiness.caught_up.wait().await;
    }

    /// Checks at once whether this node is ready, instead of at the next probe.
    pub fn update_readiness(&self) {
        self.inner.update_readiness();
    }

    /// Records that a caller has asked over the network whether this node is ready.
    pub fn note_health_check(&self) {
        *self.inner.readiness.asked_at.lock() = Some(self.inner.clock.instant());
    }

    /// Whether a load balancer checks this node, and has other members to send its clients to.
    pub fn is_balanced(&self) -> bool {
        let now = self.inner.clock.instant();
        let asked_at = *self.inner.readiness.asked_at.lock();
        asked_at.is_some_and(|at| now.since(at) < BALANCED_FOR) && self.membership().members.len() > 1
    }

    /// Before a stop: makes this node not ready, and hands leadership over if it leads. The node still answers logins.
    pub fn step_down(&self, timeout: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.inner.readiness.is_stopping.store(true, Ordering::Release);
            self.inner.update_readiness();
            let raft = &self.inner.raft;
            let status = raft.status();
            if status.leader != Some(self.inner.node_id) || status.membership.voters.len() < 2 {
                return;
            }
            match tokio::time::timeout(timeout, raft.transfer_leadership(None, timeout)).await {
                Ok(Ok(leader)) => tracing::info!(leader, "leadership handed over"),
                Ok(Err(error)) => {
                    tracing::warn!(%error, "leadership not handed over; the other nodes will elect a leader")
                }
                Err(_) => tracing::warn!("leadership not handed over in time; the other nodes will elect a leader"),
            }
        })
    }
}

/// Updates the readiness until the cluster is dropped. A node becomes stale without any event.
pub(crate) async fn keep_checking(inner: Weak<Inner>) {
    let mut ticks = ticks_every(CHECK_INTERVAL);
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        inner.update_readiness();
    }
}

impl Inner {
    pub(crate) fn update_readiness(&self) {
        // The check runs under the lock of the channel, so that a check that began before a stop cannot make the node ready again.
        self.readiness.is_ready.send_if_modified(|is_ready| {
            let checked = self.check_ready();
            let has_changed = *is_ready != checked.is_ok();
            *is_ready = checked.is_ok();
            match checked {
                Ok(()) if has_changed => tracing::info!("node ready"),
                Err(why) if has_changed => tracing::info!(%why, "node not ready"),
                _ => {}
            }
            has_changed
        });
    }

    /// Why this node is not ready; empty if it is.
    pub(crate) fn not_ready_reason(&self) -> String {
        self.check_ready().err().map(ClusterError::why).unwrap_or_default()
    }

    /// Whether this node answers logins and will go on doing so. It need not be ready for that.
    pub(crate) fn answers_logins(&self) -> bool {
        let is_stopping = self.readiness.is_stopping.load(Ordering::Acquire);
        !is_stopping && self.check_serving().is_ok() && self.check_fresh().is_ok()
    }

    fn check_ready(&self) -> Result<(), ClusterError> {
        self.check_serving()?;
        self.check_wanted()
    }

    /// Fails if clients should prefer another node.
    fn check_wanted(&self) -> Result<(), ClusterError> {
        if self.readiness.is_stopping.load(Ordering::Acquire) {
            return Err(ClusterError::NotReady("it is stopping".to_owned()));
        }
        if self.readiness.has_better_leader.load(Ordering::Relaxed)
            && let Some(why) = self.raft.journal().displacement()
        {
            return Err(ClusterError::NotReady(why));
        }
        if self.is_unreached() {
            return Err(ClusterError::NotReady(self.unreached_reason()));
        }
        self.check_fresh()
            .map_err(|stale| ClusterError::NotReady(self.snapshot_transfer().unwrap_or(stale.why)))
    }

    /// Whether no leader has called this node for some time, although it reaches the leader or a voter that can lead.
    pub(crate) fn is_unreached(&self) -> bool {
        let patience = UNREACHED_AFTER.max(2 * Duration::from_millis(self.raft.settings().election_max_ms));
        let answered_since = *self.readiness.answered_since.lock();
        let reaches_leader = answered_since.is_some_and(|since| self.clock.instant().since(since) > patience);
        let is_uncalled = self.raft.since_leaders_call().is_none_or(|time| time > patience);
        is_uncalled && (reaches_leader || self.readiness.has_better_leader.load(Ordering::Relaxed))
    }

    /// How far this node is, while it gets what it has missed before its start.
    fn first_copy_progress(&self) -> Option<String> {
        if self.reads.confirmed_at.exists() {
            return None;
        }
        if let Some(progress) = self.snapshot_transfer() {
            return Some(progress);
        }
        let is_called = self
            .raft
            .since_leaders_call()
            .is_some_and(|time| time < UNREACHED_AFTER);
        let is_behind = self.missing_changes() > 0 || self.raft.member(self.node_id).is_none();
        let applied = self.freshness().revision;
        (is_called && is_behind)
            .then(|| format!("it is catching up with the leader, and has reached revision {applied}"))
    }

    fn snapshot_transfer(&self) -> Option<String> {
        let SnapshotProgress { received, total } = self.raft.snapshot_progress()?;
        let mebibytes = |bytes: u64| format!("{}.{}", bytes >> 20, (bytes % (1 << 20) * 10) >> 20);
        Some(format!(
            "it is receiving a snapshot, and has {} of {} MiB",
            mebibytes(received),
            mebibytes(total)
        ))
    }

    fn unreached_reason(&self) -> String {
        format!(
            "it gets no changes, because the leader cannot reach it at `{}`: correct `peer.advertise`, or open that port",
            self.addresses.peer
        )
    }

    /// Records whether another node has answered a probe as the leader.
    pub(crate) fn note_probe(&self, is_answered: bool) {
        let is_follower = self.raft.leader() != Some(self.node_id);
        let mut since = self.readiness.answered_since.lock();
        if is_answered && is_follower {
            since.get_or_insert_with(|| self.clock.instant());
        } else {
            *since = None;
        }
    }

    fn check_serving(&self) -> Result<(), ClusterError> {
        self.initialized()?;
        self.require_original()?;
        self.check_join_address()?;
        let raft = &self.raft;
        let why = if self.store.is_retired(self.node_id) {
            "it was removed from the cluster".to_owned()
        } else if let Some(lost) = raft.lost_entries() {
            lost.to_string()
        } else if let Some(progress) = self.first_copy_progress() {
            progress
        } else if raft.member(self.node_id).is_none() {
            let address = &self.addresses.peer;
            self.last_refusal.explain(&format!(
                "it is not a member of the cluster yet; if this lasts, check that the leader reaches `{address}` (`peer.advertise`)"
            ))
        } else if !self.reads.confirmed_at.exists() && self.is_unreached() {
            self.unreached_reason()
        } else if !self.reads.confirmed_at.exists()
            && let Some(error) = &*self.missed_members.error.load()
        {
            error.to_string()
        } else if !self.reads.confirmed_at.exists() {
            self.last_refusal
                .explain("since its start it has not caught up with a leader that has a quorum; a majority of the voters must run")
        } else if !self.own_process.is_checked.initialized() && raft.status().membership.voters.len() == 1 {
            // With other voters, a copy gets no confirmation.
            "it is checking that it is no copy of a running node".to_owned()
        } else if !self.store.has_operators() {
            "the cluster has no admin yet, which the initial node with the lowest id creates".to_owned()
        } else if self.store.shared_keys().is_none() {
            self.open_keys()?;
            "the cluster has no keys yet".to_owned()
        } else if !self.services.has_caches() {
            "it is copying the caches of the other nodes".to_owned()
        } else {
            return Ok(());
        };
        Err(ClusterError::NotReady(match self.obstacles.first() {
            Some(obstacle) => format!("{why}; {obstacle}"),
            None => why,
        }))
    }
}
