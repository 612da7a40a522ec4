//! Tracks the requests of one connection, to find connections that are idle or were never used.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};

/// The requests in progress on one connection, and since when there are none.
#[derive(Debug)]
pub(super) struct Activity {
    requests: AtomicUsize,
    opened: Instant,
    /// Milliseconds from `opened` to the end of the last request. 0: there was none.
    last_end: AtomicU64,
    /// Whether the caller is no member of the cluster. [`ConnectionTrust`] sets this.
    is_stranger: AtomicBool,
    /// Whether the caller is a member without a vote. [`ConnectionTrust`] sets this too.
    is_learner: AtomicBool,
}

impl Default for Activity {
    fn default() -> Self {
        Self {
            requests: AtomicUsize::new(0),
            opened: Instant::now(),
            last_end: AtomicU64::new(0),
            is_stranger: AtomicBool::new(false),
            is_learner: AtomicBool::new(false),
        }
    }
}

impl Activity {
    /// A request is in progress until the result is dropped.
    pub(super) fn begin(self: &Arc<Self>) -> RequestGuard {
        self.requests.fetch_add(1, Ordering::Relaxed);
        RequestGuard(Arc::clone(self))
    }

    /// Time without a request; `None` while one is in progress.
    pub(super) fn idle_time(&self) -> Option<Duration> {
        if self.requests.load(Ordering::Acquire) > 0 {
            return None;
        }
        let last_end = Duration::from_millis(self.last_end.load(Ordering::Relaxed));
        Some(self.opened.elapsed().saturating_sub(last_end))
    }

    /// Whether there has never been a request. Requests of strangers do not count.
    pub(super) fn is_unused(&self) -> bool {
        if self.is_stranger.load(Ordering::Relaxed) {
            return true;
        }
        self.idle_time().is_some() && self.last_end.load(Ordering::Relaxed) == 0
    }

    pub(super) fn is_learner(&self) -> bool {
        self.is_learner.load(Ordering::Relaxed)
    }

    /// Resolves when the connection has been idle for `time`. Polls the clock, so that requests need not wake it.
    pub(super) async fn idle_for(&self, time: Duration) {
        loop {
            let left = time.saturating_sub(self.idle_time().unwrap_or_default());
            if left.is_zero() {
                return;
            }
            #[expect(clippy::disallowed_methods, reason = "the condition is that time has passed")]
            sleep(left).await;
        }
    }
}

/// An extension of each request on the peer port. The connection of a stranger is closed soon, and at once if the port is full.
/// That of a learner is closed if the port is full and has no stranger.
#[derive(Clone, Debug)]
pub struct ConnectionTrust(pub(super) Arc<Activity>);

/// Who calls on the peer port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerRank {
    Stranger,
    Learner,
    Voter,
}

impl ConnectionTrust {
    pub fn set(&self, rank: PeerRank) {
        self.0.is_stranger.store(rank == PeerRank::Stranger, Ordering::Relaxed);
        self.0.is_learner.store(rank == PeerRank::Learner, Ordering::Relaxed);
    }
}

#[derive(Debug)]
pub(super) struct RequestGuard(Arc<Activity>);

impl Drop for RequestGuard {
    fn drop(&mut self) {
        let end = self.0.opened.elapsed().as_millis();
        let end = u64::try_from(end).unwrap_or(u64::MAX).max(1);
        self.0.last_end.store(end, Ordering::Relaxed);
        self.0.requests.fetch_sub(1, Ordering::Release);
    }
}
