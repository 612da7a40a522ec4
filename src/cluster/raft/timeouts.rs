//! How long a node waits for the responses to its messages.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A vote waits for the disk of the voter. openraft counts it however late it comes, so only a hanging disk ends the wait.
pub(super) const VOTE_TIMEOUT: Duration = Duration::from_secs(30);
/// Entries wait for the running commit, which can have two syncs, and then for their own.
const SYNCS_OF_ENTRIES: u32 = 3;
/// A vote waits for the running commit, which can be the vote for another candidate, and then for its own. Each has two syncs.
const SYNCS_OF_VOTE: u32 = 4;
/// A member reports its own figure, so the effect of a wrong one must be limited.
const MAX_SYNC_MS: u64 = 5000;

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Timeouts {
    /// The time for a heartbeat, which does not wait for the disk.
    pub(super) heartbeat: Duration,
    slowest_sync_ms: Arc<AtomicU64>,
    round_trip_ms: Arc<AtomicU64>,
}

impl Timeouts {
    pub(super) fn new(heartbeat: Duration) -> Self {
        Self {
            heartbeat,
            slowest_sync_ms: Arc::default(),
            round_trip_ms: Arc::default(),
        }
    }

    pub(super) fn set_slowest_sync(&self, millis: u64) {
        self.slowest_sync_ms.store(millis.min(MAX_SYNC_MS), Ordering::Relaxed);
    }

    pub(super) fn set_round_trip(&self, millis: u64) {
        self.round_trip_ms.store(millis, Ordering::Relaxed);
    }

    /// A leader without an answer of a majority for this time has lost its quorum. An answer counts from the start of its
    /// heartbeat, and the next heartbeat waits for it, so it gets two round trips old.
    pub(super) fn quorum(&self) -> Duration {
        self.heartbeat + Duration::from_millis(self.round_trip_ms.load(Ordering::Relaxed)) * 2
    }

    pub(super) fn entries(&self) -> Duration {
        self.heartbeat + self.slowest_sync() * SYNCS_OF_ENTRIES
    }

    /// A working voter answers a candidate within this time.
    pub(super) fn campaign(&self) -> Duration {
        self.heartbeat + self.slowest_sync() * SYNCS_OF_VOTE
    }

    fn slowest_sync(&self) -> Duration {
        Duration::from_millis(self.slowest_sync_ms.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_get_the_time_of_three_syncs_up_to_a_limit() {
        let timeouts = Timeouts::new(Duration::from_millis(750));
        for (sync_ms, expected_ms) in [(0, 750), (400, 1950), (u64::MAX, 15_750)] {
            timeouts.set_slowest_sync(sync_ms);
            assert_eq!(timeouts.entries().as_millis(), expected_ms);
        }
    }
}
