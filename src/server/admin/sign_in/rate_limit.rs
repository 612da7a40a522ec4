//! Limits how often each operator or address can do something on this node.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::Instant;

const WINDOW: Duration = Duration::from_secs(60);

/// Admits a number of calls a minute for each operator. The number of operators bounds the memory.
pub(crate) struct RateLimit {
    per_minute: usize,
    calls: Mutex<HashMap<String, VecDeque<Instant>>>,
}

impl RateLimit {
    pub(crate) fn new(per_minute: usize) -> Self {
        let calls = Mutex::default();
        Self { per_minute, calls }
    }

    /// Counts a call, or returns how long to wait.
    pub(crate) fn begin(&self, operator: &str, now: Instant) -> Result<(), Duration> {
        let mut calls = self.calls.lock();
        calls.retain(|_, times| {
            times.retain(|at| now.since(*at) < WINDOW);
            !times.is_empty()
        });
        let times = calls.entry(operator.to_owned()).or_default();
        if times.len() >= self.per_minute
            && let Some(oldest) = times.front()
        {
            return Err(WINDOW - now.since(*oldest));
        }
        times.push_back(now);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{Clock as _, TestClock};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_sixth_call_in_a_minute_waits_until_the_first_expires() {
        let limit = RateLimit::new(5);
        let clock = TestClock::at(5000);
        let wait = |operator| limit.begin(operator, clock.instant()).err();
        for _ in 0..5 {
            assert_eq!(wait("ann"), None);
            clock.advance(SECOND);
        }
        assert_eq!((wait("ann"), wait("bob")), (Some(55 * SECOND), None));
        // Refused calls do not count.
        clock.advance(55 * SECOND);
        assert_eq!((wait("ann"), wait("ann")), (None, Some(SECOND)));
    }
}
