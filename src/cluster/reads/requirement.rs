//! Whether a read can be answered from this node's memory.

use std::sync::Weak;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use portcullis_client::pb::peer::v1::ReadIndex;
use portcullis_client::pb::peer::v1::leader_request::Request;
use portcullis_client::pb::peer::v1::leader_response::Response;
use portcullis_model::auth::{BoxFuture, Clock as _, Reason};
use tokio::sync::{mpsc, oneshot, watch};

use crate::error::{ClusterError, ReadError};
use crate::handle::{Cluster, Inner};
use crate::writes::forward::unknown_response;

/// Further callers wait until the queue has room.
pub(crate) const MAX_WAITING: usize = 4096;
/// Callers must learn within a second that there is no quorum. The travel time of distant voters is added.
const READ_INDEX_TIMEOUT: Duration = Duration::from_millis(900);
/// Catching up must end before the calls of other nodes that wait for it time out.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a read that waits for a revision checks whether this node still gets changes.
const SUPPLY_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A read that waits for the read index, or for the reason why there is none.
pub(crate) type WaitingRead = oneshot::Sender<Result<u64, String>>;

/// How fresh the state must be for a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadRequirement {
    /// The read sees every write that was acknowledged before it. This asks a quorum.
    pub linearizable: bool,
    /// The read sees this revision.
    pub min_revision: u64,
}

/// How fresh this node's answers are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Freshness {
    /// Applied Raft index.
    pub revision: u64,
    /// No write that was acknowledged longer ago is missing here. `None`: not known since the start.
    pub staleness: Option<Duration>,
}

/// What this node needs to decide whether its state is fresh enough for a read.
pub(crate) struct ReadState {
    /// The revision that the store has applied.
    pub(crate) applied: watch::Receiver<u64>,
    pub(crate) confirmed_at: ConfirmedAt,
    /// The revision with which the leader has answered the last probe; 0 if it has not answered.
    pub(crate) leaders_revision: AtomicU64,
    /// The queue of [`serve_read_index`].
    waiting: mpsc::Sender<WaitingRead>,
}

impl ReadState {
    pub(crate) fn new(applied: watch::Receiver<u64>, waiting: mpsc::Sender<WaitingRead>) -> Self {
        Self {
            applied,
            confirmed_at: ConfirmedAt::default(),
            leaders_revision: AtomicU64::new(0),
            waiting,
        }
    }
}

/// The last instant for which a quorum confirmed that this node misses no earlier write. One atomic, because every login reads it.
#[derive(Default)]
pub(crate) struct ConfirmedAt {
    /// Nanoseconds since the start, plus one; 0: never.
    nanos: AtomicU64,
}

impl ConfirmedAt {
    /// Records an instant as time since the start. Confirmations can arrive in any order; the latest instant counts.
    pub(crate) fn record(&self, since_start: Duration) {
        let nanos = u64::try_from(since_start.as_nanos()).unwrap_or(u64::MAX);
        self.nanos.fetch_max(nanos.saturating_add(1), Ordering::AcqRel);
    }

    pub(crate) fn exists(&self) -> bool {
        self.nanos.load(Ordering::Acquire) != 0
    }

    pub(crate) fn staleness(&self, now_since_start: Duration) -> Option<Duration> {
        let confirmed = self.nanos.load(Ordering::Acquire).checked_sub(1)?;
        Some(now_since_start.saturating_sub(Duration::from_nanos(confirmed)))
    }
}

impl Cluster {
    pub fn freshness(&self) -> Freshness {
        self.inner.freshness()
    }

    /// Waits until a read can be answered from memory. Without a requirement it does not wait, but fails if this node is not ready or
    /// has been without a quorum for longer than the cluster's `max_staleness`.
    pub async fn before_read(&self, requirement: ReadRequirement, timeout: Duration) -> Result<Freshness, ReadError> {
        self.serving()
            .map_err(|error| ReadError::new(Reason::NotReady, error.to_string()))?;
        let mut freshness = self.freshness();
        if requirement.linearizable || requirement.min_revision > freshness.revision {
            self.catch_up_within(requirement, timeout).await?;
            freshness = self.freshness();
        }
        // A quorum has just confirmed a linearizable read.
        if !requirement.linearizable {
            self.inner.check_freshness(freshness)?;
        }
        Ok(freshness)
    }

    /// Fails if this node may have missed changes for longer than the cluster's `max_staleness`.
    pub fn check_fresh(&self) -> Result<(), ReadError> {
        self.inner.check_fresh()
    }

    /// The future is boxed, so that the future of a login stays small.
    fn catch_up_within(&self, requirement: ReadRequirement, timeout: Duration) -> BoxFuture<'_, Result<(), ReadError>> {
        Box::pin(async move {
            let caught_up = tokio::time::timeout(timeout, self.inner.catch_up(requirement)).await;
            caught_up.unwrap_or_else(|_| Err(self.deadline_error(requirement)))
        })
    }

    fn deadline_error(&self, requirement: ReadRequirement) -> ReadError {
        let applied = self.freshness().revision;
        let wanted = requirement.min_revision;
        let why = if wanted > applied {
            format!("this node has applied revision {applied}, not yet {wanted}")
        } else {
            format!("no confirmed index was applied in time; this node has applied revision {applied}")
        };
        ReadError::new(Reason::DeadlineExceeded, why)
    }
}

impl Inner {
    pub(crate) fn freshness(&self) -> Freshness {
        let now = self.clock.instant().since(self.started);
        // The staleness is read first: a confirmation that arrives later may not hold for the revision.
        let staleness = self.reads.confirmed_at.staleness(now);
        Freshness {
            revision: *self.reads.applied.borrow(),
            staleness,
        }
    }

    pub(crate) fn check_fresh(&self) -> Result<(), ReadError> {
        self.check_freshness(self.freshness())
    }

    fn check_freshness(&self, freshness: Freshness) -> Result<(), ReadError> {
        let limit = self.store.settings().max_staleness;
        check_staleness(freshness.staleness, limit, || self.missing_changes())
    }

    /// How many changes the leader has named that this node has not applied.
    pub(crate) fn missing_changes(&self) -> u64 {
        let leaders = self.reads.leaders_revision.load(Ordering::Relaxed);
        leaders.saturating_sub(*self.reads.applied.borrow())
    }

    /// Waits until this node has applied every write that was acknowledged before. The node need not be ready.
    pub(crate) async fn catch_up_with_leader(&self) -> Result<(), ClusterError> {
        let requirement = ReadRequirement {
            linearizable: true,
            min_revision: 0,
        };
        match tokio::time::timeout(CATCH_UP_TIMEOUT + self.travel_time(), self.catch_up(requirement)).await {
            Ok(caught_up) => caught_up.map_err(|error| ClusterError::NotReady(error.why)),
            Err(_) => Err(ClusterError::Deadline("the latest changes".to_owned())),
        }
    }

    async fn catch_up(&self, requirement: ReadRequirement) -> Result<(), ReadError> {
        let began = self.clock.instant();
        let mut index = requirement.min_revision;
        if requirement.linearizable {
            let confirmed = self.read_index().await;
            let no_quorum = |why| ReadError::new(Reason::BackendUnavailable, format!("no quorum: {why}"));
            index = index.max(confirmed.map_err(no_quorum)?);
        }
        self.wait_until_applied(index).await?;
        if requirement.linearizable {
            self.confirm(began.since(self.started));
        }
        Ok(())
    }

    /// Fails as soon as this node gets no changes, so that the caller has time to ask another one.
    async fn wait_until_applied(&self, revision: u64) -> Result<(), ReadError> {
        let mut applied = self.reads.applied.clone();
        loop {
            let reached = applied.wait_for(|applied| *applied >= revision);
            if let Ok(reached) = tokio::time::timeout(SUPPLY_CHECK_INTERVAL, reached).await {
                reached.map_err(|_| ReadError::new(Reason::NotReady, "this node is stopping"))?;
                return Ok(());
            }
            if !self.gets_changes() {
                let own = self.freshness().revision;
                let why = format!(
                    "this node has applied revision {own}, and no leader sends it revision {revision}; ask another node"
                );
                return Err(ReadError::new(Reason::Stale, why));
            }
        }
    }

    /// A node that lags has no recent confirmation of a quorum, but the changes are on their way.
    fn gets_changes(&self) -> bool {
        let is_starting = !self.reads.confirmed_at.exists();
        is_starting || self.has_quorum() || (self.missing_changes() > 0 && !self.is_unreached())
    }

    /// The log index that a linearizable read must wait for. A quorum confirmed it after this call began.
    pub(crate) async fn read_index(&self) -> Result<u64, String> {
        let stopped = || "this node is stopping".to_owned();
        let (waiting, index) = oneshot::channel();
        self.reads.waiting.send(waiting).await.map_err(|_| stopped())?;
        // A caller may first wait for the end of an earlier request. The limit covers both.
        match tokio::time::timeout(READ_INDEX_TIMEOUT + self.travel_time(), index).await {
            Ok(index) => index.map_err(|_| stopped())?,
            Err(_) => Err("too few nodes answered in time".to_owned()),
        }
    }

    /// Records that this node misses no write that was acknowledged before this time since its start.
    pub(crate) fn confirm(&self, since_start: Duration) {
        // A node that the leader cannot call would become ready, and then miss every change.
        let is_reached = self.raft.since_leaders_call().is_some() || self.raft.leader() == Some(self.node_id);
        if !is_reached && !self.reads.confirmed_at.exists() {
            return;
        }
        self.reads.confirmed_at.record(since_start);
        // The first confirmation makes the node ready. The regular check notices when it no longer is.
        if !*self.readiness.is_ready.borrow() {
            let _ = self.readiness.caught_up.set(());
            self.update_readiness();
        }
    }
}

/// The hard limit for answers from memory.
fn check_staleness(
    staleness: Option<Duration>,
    limit: Duration,
    missing_changes: impl Fn() -> u64,
) -> Result<(), ReadError> {
    match staleness {
        Some(staleness) if staleness <= limit => Ok(()),
        Some(staleness) => {
            let why = match missing_changes() {
                0 => format!("this node has not heard from a quorum for {staleness:.1?}; the limit is {limit:?}"),
                missing => format!(
                    "this node reaches the leader, but lacks {missing} of its changes, so its data is up to {staleness:.1?} old; the limit is {limit:?}"
                ),
            };
            Err(ReadError::new(Reason::Stale, why))
        }
        None => {
            let why = "this node has not caught up since its start";
            Err(ReadError::new(Reason::NotReady, why))
        }
    }
}

/// Asks the leader for the callers that wait at that moment. An index is of no use to a read that began after it was requested.
pub(crate) async fn serve_read_index(inner: Weak<Inner>, queue: &mut mpsc::Receiver<WaitingRead>) {
    let mut waiting = Vec::new();
    while queue.recv_many(&mut waiting, MAX_WAITING).await > 0 {
        waiting.retain(|caller| !caller.is_closed());
        if waiting.is_empty() {
            continue;
        }
        let Some(inner) = inner.upgrade() else { return };
        let request = Request::ReadIndex(ReadIndex {});
        let timeout = READ_INDEX_TIMEOUT + inner.travel_time();
        let index = match inner.forward_to_leader(request, timeout).await {
            Ok(Response::ReadIndex(index)) => Ok(index),
            Ok(_) => Err(unknown_response().why()),
            Err(error) => Err(error.why()),
        };
        for caller in waiting.drain(..) {
            let _ = caller.send(index.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use portcullis_model::auth::Reason;

    use super::{ConfirmedAt, check_staleness};

    #[test]
    fn a_node_answers_from_memory_only_within_the_staleness_limit() {
        let check = |staleness: Option<u64>| {
            let checked = check_staleness(staleness.map(Duration::from_secs), Duration::from_secs(300), || 0);
            checked.map_err(|error| error.reason)
        };
        assert_eq!(check(Some(300)), Ok(()));
        assert_eq!(check(Some(301)), Err(Reason::Stale));
        assert_eq!(check(None), Err(Reason::NotReady));
    }

    #[test]
    fn a_stale_node_that_hears_from_the_leader_says_what_it_lacks() {
        let error = check_staleness(Some(Duration::from_secs(3)), Duration::from_secs(2), || 40).unwrap_err();
        assert!(error.why.contains("lacks 40 of its changes"), "{error}");
    }

    #[test]
    fn staleness_is_unknown_until_the_first_confirmation() {
        let confirmed = ConfirmedAt::default();
        assert!(!confirmed.exists());
        assert_eq!(confirmed.staleness(Duration::from_secs(9)), None);
        confirmed.record(Duration::ZERO);
        assert!(confirmed.exists());
        assert_eq!(confirmed.staleness(Duration::ZERO), Some(Duration::ZERO));
    }

    #[test]
    fn staleness_counts_from_the_latest_confirmed_instant() {
        let confirmed = ConfirmedAt::default();
        confirmed.record(Duration::from_secs(5));
        confirmed.record(Duration::from_secs(3));
        assert_eq!(
            confirmed.staleness(Duration::from_secs(9)),
            Some(Duration::from_secs(4))
        );
    }
}
