//! The time after each poll in which a broker may use its readmissions.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::login::caches::LoginCaches;
use crate::login::service::LoginService;

/// The plugin polls every 400 ms, so one window ends after the next has begun.
pub(crate) const WINDOW: Duration = Duration::from_secs(1);
/// The longest window with `admit_during_outage`. The broker's lists can end earlier.
pub(crate) const OUTAGE_WINDOW: Duration = Duration::from_secs(3600);

/// Remembers until when brokers can admit devices without knowing of a change.
pub(crate) struct Windows(Mutex<OpenWindows>);

struct OpenWindows {
    /// The highest revision that a poll has reported.
    revision: u64,
    /// The end of the last window of that revision.
    end: Instant,
    /// The end of the last window of a lower revision.
    end_of_earlier: Instant,
}

impl Default for Windows {
    /// The process before this one can have opened a window.
    fn default() -> Self {
        let end = Instant::now() + WINDOW;
        Self(Mutex::new(OpenWindows {
            revision: 0,
            end,
            end_of_earlier: end,
        }))
    }
}

impl Windows {
    fn open(&self, revision: u64) {
        let mut windows = self.0.lock();
        let end = Instant::now() + WINDOW;
        if revision < windows.revision {
            windows.end_of_earlier = end;
            return;
        }
        if revision > windows.revision {
            windows.end_of_earlier = windows.end_of_earlier.max(windows.end);
            windows.revision = revision;
        }
        windows.end = end;
    }

    /// Returns when all windows have ended that were opened by polls with a lower revision.
    fn end_without(&self, revision: u64) -> Instant {
        let windows = self.0.lock();
        if windows.revision < revision {
            return windows.end.max(windows.end_of_earlier);
        }
        windows.end_of_earlier
    }
}

impl LoginService {
    /// Returns the length of a new window, which counts from the time when the broker has sent its poll. Call it before the poll
    /// reads the changes.
    ///
    /// No window outlasts the time for which this node may decide by itself, because a receipt names that time for a silent node.
    pub(crate) fn open_window(&self) -> Duration {
        let windows = &self.caches.readmission_windows;
        // A change between the first two steps would find no window to wait for. The poll then reports that change.
        let freshness = self.cluster.freshness();
        windows.open(freshness.revision);
        let staleness = freshness.staleness.unwrap_or(Duration::MAX);
        WINDOW.min(self.store.settings().max_staleness.saturating_sub(staleness))
    }
}

impl LoginCaches {
    /// Waits until no broker that polls this node admits a device without this revision. The node must have applied it.
    pub async fn wait_for_brokers(&self, revision: u64) {
        sleep_until(self.readmission_windows.end_without(revision)).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_change_waits_only_for_the_windows_that_lack_it() {
        let started = Instant::now();
        let windows = Windows::default();
        assert_eq!(windows.end_without(1), started + WINDOW);
        for revision in [5, 5, 7, 7] {
            advance(WINDOW).await;
            windows.open(revision);
        }
        assert_eq!(windows.end_without(7), started + 3 * WINDOW);
        assert_eq!(windows.end_without(8), started + 5 * WINDOW);

        // A poll can record its window after that of a later one.
        advance(WINDOW).await;
        windows.open(6);
        assert_eq!(
            [7, 8].map(|revision| windows.end_without(revision)),
            [started + 6 * WINDOW; 2]
        );
    }
}
