//! The clocks. All code reads the time here, so that tests can set it.

use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

/// Wall time, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Timestamp(pub u64);

impl Timestamp {
    pub const NEVER: Self = Self(u64::MAX);

    pub fn plus(self, time: Duration) -> Self {
        let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(millis))
    }
}

/// When a change was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    pub revision: u64,
    pub at: Timestamp,
}

/// Monotonic time of this machine. It includes the time while the machine is suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instant(pub(super) Duration);

impl Instant {
    /// The time since `earlier`; zero if that is later.
    pub fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    /// Whole seconds since the clock's start.
    pub fn second(self) -> u64 {
        self.0.as_secs()
    }
}

pub trait Clock: Send + Sync {
    fn now(&self) -> Timestamp;
    fn instant(&self) -> Instant;
    /// Wall time since the Unix epoch with the clock's full precision, for trace spans.
    fn since_epoch(&self) -> Duration {
        Duration::from_millis(self.now().0)
    }
    /// Whether the wall time can be wrong. What has expired by such a time does not apply, but must not be deleted yet.
    fn is_doubtful(&self) -> bool {
        false
    }
}

/// The clocks of the machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        Timestamp(u64::try_from(self.since_epoch().as_millis()).unwrap_or(u64::MAX))
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "the only place that may read the system's clock"
    )]
    fn since_epoch(&self) -> Duration {
        std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .unwrap_or_default()
    }

    fn instant(&self) -> Instant {
        read(ELAPSED_TIME)
    }
}

/// On Linux, only this clock counts the time while the machine is suspended. On macOS, the monotonic clock does.
#[cfg(target_os = "linux")]
const ELAPSED_TIME: ClockId = ClockId::CLOCK_BOOTTIME;
#[cfg(not(target_os = "linux"))]
const ELAPSED_TIME: ClockId = ClockId::CLOCK_MONOTONIC;

/// Reads through the C library, where a test can move the time of a running node. rustix would bypass that.
fn read(clock: ClockId) -> Instant {
    Instant(clock_gettime(clock).map(Duration::from).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_of_this_system_and_the_portable_one_count_elapsed_time() {
        for clock in [ELAPSED_TIME, ClockId::CLOCK_MONOTONIC] {
            let before = read(clock);
            let started = std::time::Instant::now();
            while started.elapsed() < Duration::from_millis(5) {
                std::thread::park_timeout(Duration::from_millis(5));
            }
            assert!(read(clock).0 - before.0 >= Duration::from_millis(4), "{clock:?}");
        }
    }
}
