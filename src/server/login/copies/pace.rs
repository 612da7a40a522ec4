//! Fits the pages to a link, and spaces the requests to a node that fails.

use std::collections::VecDeque;
use std::time::Duration;

/// How often a node asks another for new entries.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(4);

const MIN_PAGE_BYTES: usize = 4 << 10;
const FIRST_PAGE_BYTES: usize = 16 << 10;
pub(super) const MAX_PAGE_BYTES: usize = 512 << 10;
/// A page shares its connection with the checks of freshness, so it should fill the link for less than the longer of these times.
const QUICK_TRANSFER: Duration = Duration::from_millis(100);
const SLOW_TRANSFER: Duration = Duration::from_millis(400);

/// A page that does not arrive in this time gets twice as long at the next attempt, up to this many times.
const FIRST_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_DOUBLINGS: u32 = 4;
/// The quickest of this many requests shows the distance of a node, whatever its load.
const TIMED_REQUESTS: usize = 16;

pub(super) struct Pace {
    page_bytes: usize,
    /// The requests that have failed since the last answer, and those of them that have timed out.
    failures: u32,
    timeouts: u32,
    durations: VecDeque<Duration>,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            page_bytes: FIRST_PAGE_BYTES,
            failures: 0,
            timeouts: 0,
            durations: VecDeque::new(),
        }
    }
}

impl Pace {
    pub(super) const fn page_bytes(&self) -> usize {
        self.page_bytes
    }

    pub(super) const fn failures(&self) -> u32 {
        self.failures
    }

    pub(super) fn timeout(&self) -> Duration {
        FIRST_TIMEOUT * (1 << self.timeouts.min(MAX_DOUBLINGS))
    }

    /// The time from the start of one round to the start of the next.
    pub(super) fn interval(&self) -> Duration {
        let doublings = self.failures.saturating_sub(1).min(MAX_DOUBLINGS);
        (INTERVAL * (1 << doublings)).min(MAX_INTERVAL)
    }

    pub(super) fn round_trip(&self) -> Option<Duration> {
        self.durations.iter().min().copied()
    }

    /// Only a full page shows what the link carries.
    pub(super) fn note_answer(&mut self, took: Duration, is_full: bool) {
        self.failures = 0;
        self.timeouts = 0;
        let transfer = took.saturating_sub(self.round_trip().unwrap_or_default());
        if is_full && transfer < QUICK_TRANSFER {
            self.page_bytes = (self.page_bytes * 2).min(MAX_PAGE_BYTES);
        } else if is_full && transfer > SLOW_TRANSFER {
            self.page_bytes = (self.page_bytes / 2).max(MIN_PAGE_BYTES);
        }

        // A long series of full pages must not make the link look long.
        if !is_full || self.durations.is_empty() {
            self.durations.push_front(took);
            self.durations.truncate(TIMED_REQUESTS);
        }
    }

    pub(super) fn note_failure(&mut self, took: Duration) {
        if took >= self.timeout() {
            self.timeouts += 1;
        }
        self.failures = self.failures.saturating_add(1);
        self.page_bytes = self.page_bytes.min(FIRST_PAGE_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_fill_a_link_for_less_than_a_second() {
        let round_trip = Duration::from_millis(150);
        for (bits_per_second, least_bytes) in [(64e3, MIN_PAGE_BYTES), (1e6, 16 << 10), (1e9, MAX_PAGE_BYTES)] {
            let mut pace = Pace::default();
            let transfer = |pace: &Pace| Duration::from_secs_f64(pace.page_bytes() as f64 * 8.0 / bits_per_second);
            pace.note_answer(round_trip, false);
            for _ in 0..40 {
                pace.note_answer(round_trip + transfer(&pace), true);
            }
            assert!(transfer(&pace) < Duration::from_secs(1), "{bits_per_second}");
            assert!(pace.page_bytes() >= least_bytes, "{bits_per_second}");
        }
    }

    #[test]
    fn a_failing_node_is_asked_less_often_and_gets_more_time() {
        let mut pace = Pace::default();
        for _ in 0..10 {
            pace.note_failure(pace.timeout());
        }
        assert_eq!((pace.interval().as_secs(), pace.timeout().as_secs()), (4, 160));
        pace.note_answer(Duration::ZERO, false);
        assert_eq!((pace.interval().as_secs(), pace.timeout().as_secs()), (1, 10));
    }
}
