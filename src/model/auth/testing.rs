//! A clock for tests.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::clock::{Clock, Instant, Timestamp};

/// A clock that only tests advance.
#[derive(Debug, Default)]
pub struct TestClock {
    millis: AtomicU64,
    /// How far the wall clock is ahead of `millis`.
    wall_offset: AtomicU64,
}

impl TestClock {
    /// Starts at `millis` since the Unix epoch.
    pub fn at(millis: u64) -> Self {
        Self {
            millis: AtomicU64::new(millis),
            ..Self::default()
        }
    }

    /// Sets the wall clock forward, as a time server does. The monotonic clock stays as it is.
    pub fn correct_wall_clock(&self, by: Duration) {
        let by = u64::try_from(by.as_millis()).unwrap_or(u64::MAX);
        self.wall_offset.fetch_add(by, Ordering::Relaxed);
    }

    pub fn advance(&self, by: Duration) {
        let by = u64::try_from(by.as_millis()).unwrap_or(u64::MAX);
        self.millis.fetch_add(by, Ordering::Relaxed);
    }
}

impl Clock for TestClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.millis.load(Ordering::Relaxed) + self.wall_offset.load(Ordering::Relaxed))
    }

    fn instant(&self) -> Instant {
        Instant(Duration::from_millis(self.millis.load(Ordering::Relaxed)))
    }
}
