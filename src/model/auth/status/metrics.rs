//! Login metrics of one authenticator, or of whole logins, on this node.

use std::collections::VecDeque;
use std::time::Duration;

use hdrhistogram::Histogram;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::auth::clock::{Instant, Timestamp};
use crate::auth::logins::reason::Reason;

/// Seconds over which the current rate is averaged.
const SHORT_WINDOW: u64 = 5;
/// Seconds over which the five-minute rate is averaged.
const LONG_WINDOW: u64 = 300;
/// The latencies of a snapshot cover one to two periods of this many seconds.
const LATENCY_PERIOD: u64 = 15;
/// Longer times count as this one.
const MAX_NANOS: u64 = 3600 * 1_000_000_000;

/// How a login is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginResult {
    Allowed,
    Denied(Reason),
    /// The authenticator does not know the client.
    NotFound,
    /// The authenticator could not decide.
    Failed(Reason),
}

/// Counts logins with their reasons, rate and latency.
#[derive(Debug, Default)]
pub struct LoginMetrics(Mutex<Counters>);

#[derive(Debug, Default)]
struct Counters {
    since: Option<Timestamp>,
    allowed: u64,
    denied: u64,
    not_found: u64,
    failed: u64,
    /// Indexed by [`Reason`].
    reasons: ReasonCounts,
    rate: LoginRate,
    latency: Latency,
}

#[derive(Debug)]
struct ReasonCounts([u64; Reason::ALL.len()]);

impl Default for ReasonCounts {
    fn default() -> Self {
        Self([0; Reason::ALL.len()])
    }
}

/// [`LoginMetrics`] at one moment, named as in the public API.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MetricsSnapshot {
    /// Sum of the next four.
    pub total: u64,
    pub success: u64,
    /// Denied logins.
    pub failed: u64,
    /// Logins of unknown clients.
    pub nomatch: u64,
    /// Logins that could not be decided.
    pub failures: u64,
    /// Logins per second, over the last five seconds.
    pub rate: f64,
    /// Logins per second, over the last five minutes.
    pub rate_last5m: f64,
    /// The highest `rate` so far.
    pub rate_max: f64,
    /// Latency of the recent logins: median, 99th percentile and maximum.
    pub p50: Duration,
    pub p99: Duration,
    pub max: Duration,
    /// How often each reason denied or failed a login; only those that did, in the order of [`Reason::ALL`].
    pub reasons: Vec<(Reason, u64)>,
    /// When the counts began. Nodes send it beside the other fields, whose released encoding cannot grow.
    #[serde(skip)]
    pub counted_since: Option<Timestamp>,
}

impl LoginMetrics {
    pub fn starting_at(now: Timestamp) -> Self {
        Self(Mutex::new(Counters {
            since: Some(now),
            ..Counters::default()
        }))
    }

    /// Counts a login that took this long and ended at `now`.
    pub fn record(&self, result: LoginResult, took: Duration, now: Instant) {
        let mut counters = self.0.lock();
        match result {
            LoginResult::Allowed => counters.allowed += 1,
            LoginResult::Denied(_) => counters.denied += 1,
            LoginResult::NotFound => counters.not_found += 1,
            LoginResult::Failed(_) => counters.failed += 1,
        }
        if let LoginResult::Denied(reason) | LoginResult::Failed(reason) = result
            && let Some(count) = counters.reasons.0.get_mut(reason as usize)
        {
            *count += 1;
        }
        counters.rate.record(now.second());
        counters.latency.record(took, now.second());
    }

    pub fn snapshot(&self, now: Instant) -> MetricsSnapshot {
        let mut counters = self.0.lock();
        let latency = counters.latency.recent(now.second());
        let Counters {
            since,
            allowed,
            denied,
            not_found,
            failed,
            reasons,
            rate,
            ..
        } = &*counters;
        let reasons = Reason::ALL.iter().copied().zip(reasons.0.iter().copied());
        MetricsSnapshot {
            total: allowed + denied + not_found + failed,
            success: *allowed,
            failed: *denied,
            nomatch: *not_found,
            failures: *failed,
            rate: rate.average(now.second(), SHORT_WINDOW),
            rate_last5m: rate.average(now.second(), LONG_WINDOW),
            rate_max: rate.max(),
            p50: latency.quantile(0.5),
            p99: latency.quantile(0.99),
            max: latency.max,
            counted_since: *since,
            reasons: reasons.filter(|(_, count)| *count > 0).collect(),
        }
    }

    /// The latency as a cumulative histogram: how many logins took at most each of the bounds, and the sum of all times. Times close to
    /// a bound may fall on either side.
    pub fn latency(&self, bounds: &[Duration]) -> (Vec<u64>, Duration) {
        let counters = self.0.lock();
        let latency = &counters.latency;
        let mut all = latency.older.clone();
        all.add(&latency.previous);
        all.add(&latency.current);
        let within = |bound: &Duration| all.histogram.count_between(0, nanos(*bound));
        (bounds.iter().map(within).collect(), latency.sum)
    }
}

/// Each login is in one of the three histograms, so that it is recorded only once.
#[derive(Debug, Default)]
struct Latency {
    /// The number of the period that `current` covers.
    period: u64,
    current: Times,
    previous: Times,
    older: Times,
    sum: Duration,
}

impl Latency {
    fn record(&mut self, took: Duration, second: u64) {
        self.advance(second);
        self.current.histogram.saturating_record(nanos(took));
        self.current.max = self.current.max.max(took);
        self.sum += took;
    }

    fn advance(&mut self, second: u64) {
        let period = self.period.max(second / LATENCY_PERIOD);
        for _ in 0..(period - self.period).min(2) {
            self.older.add(&self.previous);
            self.previous = std::mem::take(&mut self.current);
        }
        self.period = period;
    }

    /// The times of the current and the previous period.
    fn recent(&mut self, second: u64) -> Times {
        self.advance(second);
        let mut recent = self.current.clone();
        recent.add(&self.previous);
        recent
    }
}

#[derive(Clone, Debug)]
struct Times {
    /// The times in nanoseconds, with an error of at most 1/16.
    histogram: Histogram<u64>,
    max: Duration,
}

impl Default for Times {
    #[expect(clippy::expect_used, reason = "the arguments are constant")]
    fn default() -> Self {
        Self {
            histogram: Histogram::new_with_max(MAX_NANOS, 1).expect("the maximum is valid"),
            max: Duration::ZERO,
        }
    }
}

impl Times {
    fn add(&mut self, other: &Self) {
        // Adding fails only if two histograms have different ranges.
        let _same_range = self.histogram.add(&other.histogram);
        self.max = self.max.max(other.max);
    }

    fn quantile(&self, quantile: f64) -> Duration {
        Duration::from_nanos(self.histogram.value_at_quantile(quantile)).min(self.max)
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Logins per second. Only whole seconds count.
#[derive(Debug, Default)]
struct LoginRate {
    /// Seconds of the last five minutes with their number of logins, without those that had none.
    seconds: VecDeque<LoginsInSecond>,
    /// The highest short average before the latest second.
    max: f64,
}

#[derive(Debug)]
struct LoginsInSecond {
    second: u64,
    count: u64,
}

impl LoginRate {
    fn record(&mut self, second: u64) {
        match self.seconds.back_mut() {
            Some(latest) if latest.second >= second => latest.count += 1,
            _ => {
                self.max = self.max();
                self.seconds.retain(|old| old.second + LONG_WINDOW >= second);
                self.seconds.push_back(LoginsInSecond { second, count: 1 });
            }
        }
    }

    /// The average over the `window` seconds before `end`.
    fn average(&self, end: u64, window: u64) -> f64 {
        let start = end.saturating_sub(window);
        let seconds = self
            .seconds
            .iter()
            .filter(|logins| (start..end).contains(&logins.second));
        seconds.map(|logins| logins.count).sum::<u64>() as f64 / window as f64
    }

    /// The highest short average so far. Every peak ends with a login, so no peak is missed.
    fn max(&self) -> f64 {
        let latest = self
            .seconds
            .back()
            .map_or(0.0, |logins| self.average(logins.second + 1, SHORT_WINDOW));
        latest.max(self.max)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{LoginMetrics, LoginResult};
    use crate::auth::{Clock, Reason, TestClock};

    #[test]
    fn the_total_is_the_sum_of_all_results() {
        let metrics = LoginMetrics::default();
        let clock = TestClock::at(1000);
        for (result, millis) in [
            (LoginResult::Allowed, 1),
            (LoginResult::Allowed, 2),
            (LoginResult::Denied(Reason::TokenExpired), 3),
            (LoginResult::NotFound, 4),
            (LoginResult::Failed(Reason::BackendTimeout), 5),
            (LoginResult::Failed(Reason::BackendTimeout), 6),
        ] {
            metrics.record(result, Duration::from_millis(millis), clock.instant());
        }
        let snapshot = metrics.snapshot(clock.instant());
        let counts = (snapshot.success, snapshot.failed, snapshot.nomatch, snapshot.failures);
        assert_eq!((snapshot.total, counts), (6, (2, 1, 1, 2)));
        assert_eq!(
            snapshot.reasons,
            [(Reason::TokenExpired, 1), (Reason::BackendTimeout, 2)]
        );
        assert_eq!(snapshot.max, Duration::from_millis(6));
        let (within, sum) = metrics.latency(&[Duration::from_millis(3), Duration::from_secs(1)]);
        assert!((2..=3).contains(&within[0]) && within[1] == 6, "{within:?}");
        assert_eq!(sum, Duration::from_millis(21));
        assert!(snapshot.p50 >= Duration::from_millis(2) && snapshot.p99 <= snapshot.max);
    }

    #[test]
    fn percentiles_match_the_recorded_times() {
        let metrics = LoginMetrics::default();
        let now = TestClock::at(1000).instant();
        let empty = metrics.snapshot(now);
        assert_eq!((empty.p50, empty.p99), (Duration::ZERO, Duration::ZERO));
        for millis in 1..=100 {
            metrics.record(LoginResult::Allowed, Duration::from_millis(millis), now);
        }
        let snapshot = metrics.snapshot(now);
        assert!((50..=54).contains(&snapshot.p50.as_millis()), "{:?}", snapshot.p50);
        assert!((99..=100).contains(&snapshot.p99.as_millis()), "{:?}", snapshot.p99);
        assert_eq!(snapshot.max, Duration::from_millis(100));
    }

    #[test]
    fn percentiles_are_recent_and_the_histogram_keeps_all_logins() {
        let metrics = LoginMetrics::default();
        let clock = TestClock::at(0);
        let slow = Duration::from_millis(1500);
        record(&metrics, &clock, 3000);
        for _ in 0..20 {
            clock.advance(slow);
            metrics.record(LoginResult::Allowed, slow, clock.instant());
        }
        assert_eq!(metrics.snapshot(clock.instant()).p50, slow);
        clock.advance(Duration::from_secs(30));
        assert_eq!(metrics.snapshot(clock.instant()).max, Duration::ZERO);
        assert_eq!(metrics.latency(&[slow / 2, slow * 2]).0, [3000, 3020]);
    }

    fn record(metrics: &LoginMetrics, clock: &TestClock, count: usize) {
        (0..count).for_each(|_| metrics.record(LoginResult::Allowed, Duration::ZERO, clock.instant()));
    }

    #[test]
    fn rates_cover_whole_seconds_and_drop_after_the_last_login() {
        let metrics = LoginMetrics::default();
        let clock = TestClock::at(1_700_000_000_000);
        for _ in 0..10 {
            record(&metrics, &clock, 20);
            clock.advance(Duration::from_secs(1));
        }
        let rates = metrics.snapshot(clock.instant());
        assert_eq!((rates.rate, rates.rate_max), (20.0, 20.0));
        clock.advance(Duration::from_secs(290));
        let rates = metrics.snapshot(clock.instant());
        assert_eq!((rates.rate, rates.rate_max), (0.0, 20.0));
        assert!((rates.rate_last5m - 200.0 / 300.0).abs() < 0.01);
        clock.advance(Duration::from_secs(100));
        assert_eq!(metrics.snapshot(clock.instant()).rate_last5m, 0.0);
    }

    #[test]
    fn the_first_logins_are_averaged_over_the_whole_window() {
        let metrics = LoginMetrics::default();
        let clock = TestClock::at(1_700_000_000_000);
        record(&metrics, &clock, 30);
        clock.advance(Duration::from_secs(1));
        let rates = metrics.snapshot(clock.instant());
        assert_eq!((rates.rate, rates.rate_last5m, rates.rate_max), (6.0, 0.1, 6.0));
    }

    #[test]
    fn the_highest_rate_is_kept_without_a_read_during_the_peak() {
        let metrics = LoginMetrics::default();
        let clock = TestClock::at(5000);
        record(&metrics, &clock, 1);
        clock.advance(Duration::from_secs(9));
        record(&metrics, &clock, 500);
        clock.advance(Duration::from_secs(60));
        record(&metrics, &clock, 1);
        assert_eq!(metrics.snapshot(clock.instant()).rate_max, 100.0);
    }
}
