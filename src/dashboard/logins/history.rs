//! Logins of the last 24 hours, collected in memory from the reports of all nodes.

use std::array;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use portcullis_cluster::NodeStatus;
use portcullis_model::auth::{AuthenticatorKey, LoginCounts, MetricsSnapshot, Reason, Timestamp};
use tokio::time::MissedTickBehavior;

use crate::app_state::AppState;

pub(crate) const BUCKET_MS: u64 = 15_000;
const KEPT: Duration = Duration::from_secs(24 * 3600);
/// Samples, one a second, from which the present rates are computed.
const RATE_SAMPLES: usize = 6;
/// A busy series takes about 0.7 MB.
const MAX_SERIES: usize = 128;
/// The logins of a node that has started within this time count as present ones.
const JUST_STARTED_MS: u64 = 60_000;

/// [`LoginCounts`] per second.
pub(crate) type LoginRates = [f64; 4];

/// Counters of a node at one time, or the logins of all nodes in 15 seconds.
#[derive(Clone, Default)]
pub(crate) struct Sample {
    pub(crate) at: Timestamp,
    pub(crate) counts: LoginCounts,
    pub(crate) reasons: Vec<(Reason, u64)>,
}

impl Sample {
    /// Adds what `after` has more than `before`.
    fn add(&mut self, before: &Self, after: &Self) {
        for ((sum, before), after) in self.counts.iter_mut().zip(before.counts).zip(after.counts) {
            *sum += after.saturating_sub(before);
        }
        for &(reason, count) in &after.reasons {
            let added = count.saturating_sub(before.count_of(reason));
            if added == 0 {
                continue;
            }
            match self.reasons.iter_mut().find(|(other, _)| *other == reason) {
                Some((_, sum)) => *sum += added,
                None => self.reasons.push((reason, added)),
            }
        }
    }

    fn count_of(&self, reason: Reason) -> u64 {
        let found = self.reasons.iter().find(|(other, _)| *other == reason);
        found.map_or(0, |(_, count)| *count)
    }

    fn per_second(&self, millis: u64) -> LoginRates {
        self.counts.map(|count| count as f64 * 1000.0 / millis.max(1) as f64)
    }
}

pub(crate) const fn counts(metrics: &MetricsSnapshot) -> LoginCounts {
    [metrics.success, metrics.failed, metrics.nomatch, metrics.failures]
}

/// The logins of an authenticator, a chain or the cluster.
#[derive(Default)]
pub(crate) struct Series {
    /// The latest samples of each answering node.
    nodes: BTreeMap<u64, VecDeque<Sample>>,
    /// The logins of all nodes, oldest first. A time without logins has no bucket.
    buckets: VecDeque<Sample>,
    /// The time of the first sample. Earlier logins are not known.
    since: Option<Timestamp>,
}

impl Series {
    /// The first sample of a node, and one after a reset, only set the baseline.
    fn record(&mut self, now: Timestamp, node: u64, sample: Sample) {
        self.since = Some(self.since.unwrap_or(now).min(now));
        // A bucket from a clock that was ahead would take all logins until that time.
        let present = self.buckets.partition_point(|bucket| bucket.at.0 <= now.0 + BUCKET_MS);
        self.buckets.truncate(present);
        while self.buckets.front().is_some_and(|oldest| oldest.at.plus(KEPT) < now) {
            self.buckets.pop_front();
        }
        let samples = self.nodes.entry(node).or_default();
        let at = Timestamp(now.0 / BUCKET_MS * BUCKET_MS);
        match samples.back() {
            Some(last) if last.counts > sample.counts || last.at > sample.at => samples.clear(),
            Some(last) if last.counts != sample.counts => {
                let mut bucket = self.buckets.pop_back_if(|bucket| bucket.at >= at).unwrap_or(Sample {
                    at,
                    ..Sample::default()
                });
                bucket.add(last, &sample);
                self.buckets.push_back(bucket);
            }
            _ => {}
        }
        samples.push_back(sample);
        samples.drain(..samples.len().saturating_sub(RATE_SAMPLES));
    }

    /// Records that counters have begun at zero a second before their first sample, so that this sample counts.
    fn begin(&mut self, now: Timestamp, node: u64, first: &Sample) {
        let zero = Sample {
            at: Timestamp(first.at.0.saturating_sub(1000)),
            ..Sample::default()
        };
        self.record(now, node, zero);
    }

    /// The present rates of one node, or of all.
    pub(crate) fn rates(&self, node: Option<u64>) -> LoginRates {
        let chosen = self.nodes.iter().filter(|(id, _)| node.is_none_or(|node| node == **id));
        let mut sums = LoginRates::default();
        for (first, last) in chosen.filter_map(|(_, samples)| samples.front().zip(samples.back())) {
            let mut added = Sample::default();
            added.add(first, last);
            let rates = added.per_second(last.at.0 - first.at.0);
            for (sum, rate) in sums.iter_mut().zip(rates) {
                *sum += rate;
            }
        }
        sums
    }

    /// The rates from `start` until before `end`; `None` if nothing is known about that time.
    pub(crate) fn rates_between(&self, start: u64, end: u64) -> Option<LoginRates> {
        let known = end.checked_sub(start.max(self.since?.0)).filter(|millis| *millis > 0)?;
        Some(self.between(start, end).per_second(known.max(1000)))
    }

    /// The logins from `start` until before `end`, in milliseconds since 1970.
    pub(crate) fn between(&self, start: u64, end: u64) -> Sample {
        let buckets = self
            .buckets
            .range(self.buckets.partition_point(|bucket| bucket.at.0 < start)..);
        let mut sum = Sample {
            at: Timestamp(start),
            ..Sample::default()
        };
        for bucket in buckets.take_while(|bucket| bucket.at.0 < end) {
            sum.add(&Sample::default(), bucket);
        }
        sum
    }
}

#[derive(Default)]
pub(crate) struct History {
    /// A key without an id is that of a chain, and the empty key that of the cluster.
    series: BTreeMap<AuthenticatorKey, Series>,
    empty: Series,
    /// The nodes that have reported since the start of this one.
    known_nodes: BTreeSet<u64>,
    /// Nodes that are not known to serve.
    pub(crate) nodes_down: usize,
    /// Backends that work on no answering node.
    pub(crate) backends_down: usize,
}

/// The key that stands for a whole chain. With an empty name, it stands for the cluster.
pub(crate) fn whole_chain(chain: &str) -> AuthenticatorKey {
    AuthenticatorKey {
        chain: chain.to_owned(),
        id: String::new(),
    }
}

impl History {
    pub(crate) fn of(&self, key: &AuthenticatorKey) -> &Series {
        self.series.get(key).unwrap_or(&self.empty)
    }

    fn record(&mut self, now: Timestamp, nodes: &[NodeStatus]) {
        let mut reported = BTreeSet::new();
        let mut is_down = BTreeMap::new();
        for node in nodes.iter().filter(|node| node.answered) {
            let Some(report) = &node.report else { continue };
            for step in &node.authenticators {
                *is_down.entry(&step.key).or_insert(true) &= step.health.status.is_faulty();
            }
            let samples = samples_of(node, Timestamp(report.uptime_ms));
            let is_new_node = self.known_nodes.insert(node.id) && report.uptime_ms < JUST_STARTED_MS;
            // Otherwise a counter that appears now has counted logins of an unknown time.
            let has_no_gap = is_new_node || self.of(&whole_chain("")).nodes.contains_key(&node.id);
            for (key, sample) in samples.into_iter().take(MAX_SERIES) {
                let series = self.series.entry(key.clone()).or_default();
                if has_no_gap && !series.nodes.contains_key(&node.id) {
                    series.begin(now, node.id, &sample);
                }
                series.record(now, node.id, sample);
                reported.insert((key, node.id));
            }
        }

        self.series.retain(|key, series| {
            series.nodes.retain(|node, _| reported.contains(&(key.clone(), *node)));
            !series.nodes.is_empty()
        });

        self.nodes_down = nodes.iter().filter(|node| !node.verdict().is_serving()).count();
        self.backends_down = is_down.values().filter(|is_down| **is_down).count();
    }
}

/// The counters in the report of a node: in total, for each chain and for each authenticator.
fn samples_of(node: &NodeStatus, at: Timestamp) -> BTreeMap<AuthenticatorKey, Sample> {
    let activity = node.activity();
    let without_reasons = |counts| Sample {
        at,
        counts,
        reasons: Vec::new(),
    };
    let total: LoginCounts =
        array::from_fn(|result| activity.chains.values().filter_map(|counts| counts.get(result)).sum());

    let mut samples = BTreeMap::from([(whole_chain(""), without_reasons(total))]);
    for (chain, counts) in &activity.chains {
        samples.insert(whole_chain(chain), without_reasons(*counts));
    }
    for step in &node.authenticators {
        let of_step = Sample {
            at,
            counts: counts(&step.metrics),
            reasons: step.metrics.reasons.clone(),
        };
        samples.insert(step.key.clone(), of_step);
    }
    samples
}

/// Reads the reports every second until the node stops.
pub(crate) async fn sample(app: Arc<AppState>) {
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while app.shutdown.run_until_cancelled(ticks.tick()).await.is_some() {
        let nodes = app.admin.list_nodes().nodes;
        app.history().record(app.clock.now(), &nodes);
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{AuthenticatorReport, Health, ProviderStatus};

    use super::*;

    #[test]
    fn logins_count_again_when_a_fast_clock_has_returned() {
        let mut series = Series::default();
        for (allowed, at) in (0..).zip([900_000_000, 900_001_000, 1000, 2000]) {
            let sample = Sample {
                at: Timestamp(at),
                counts: [allowed, 0, 0, 0],
                reasons: Vec::new(),
            };
            series.record(sample.at, 1, sample);
        }
        assert_eq!(series.between(0, BUCKET_MS).counts, [1, 0, 0, 0]);
    }

    #[test]
    fn a_series_keeps_the_logins_of_one_day() {
        let mut series = Series::default();
        for hour in 0..100 {
            let sample = Sample {
                at: Timestamp(hour * 3_600_000 + 1),
                counts: [hour, 0, 0, 0],
                reasons: Vec::new(),
            };
            series.record(sample.at, 1, sample);
        }
        assert_eq!(series.between(0, u64::MAX).counts, [24, 0, 0, 0]);
    }

    #[test]
    fn the_first_logins_of_a_new_authenticator_count_but_not_those_of_an_unknown_time() {
        let key = AuthenticatorKey {
            chain: "global".into(),
            id: "new".into(),
        };
        let node = |id, uptime_ms, allowed: Option<u64>| NodeStatus {
            id,
            member: Default::default(),
            voter: true,
            answered: true,
            report: Some(portcullis_cluster::NodeReport {
                uptime_ms,
                ..Default::default()
            }),
            authenticators: Vec::from_iter(allowed.map(|success| AuthenticatorReport {
                key: key.clone(),
                metrics: MetricsSnapshot {
                    success,
                    ..Default::default()
                },
                health: Health::new(ProviderStatus::Connected, String::new(), Timestamp(0)),
                usage: Default::default(),
            })),
            age: None,
            error: String::new(),
            clock_offset_ms: None,
        };
        let mut history = History::default();
        let mut allowed_after = |nodes: &[NodeStatus]| {
            history.record(Timestamp(1000), nodes);
            history.of(&key).between(0, u64::MAX).counts[0]
        };
        assert_eq!(allowed_after(&[node(1, 900_000, None)]), 0);
        assert_eq!(allowed_after(&[node(1, 901_000, Some(3))]), 3);
        let [started, long_running] = [node(2, 2000, Some(4)), node(3, 900_000, Some(500))];
        assert_eq!(allowed_after(&[node(1, 902_000, Some(3)), started, long_running]), 7);
    }

    #[test]
    fn first_samples_and_resets_are_not_logins() {
        let mut series = Series::default();
        for (second, denied) in [(1, 500), (2, 510), (16, 530), (17, 4), (19, 10)] {
            let at = Timestamp(second * 1000);
            series.record(
                at,
                1,
                Sample {
                    at,
                    counts: [0, denied, 0, 0],
                    reasons: vec![(Reason::Locked, denied)],
                },
            );
        }
        assert_eq!(series.between(0, BUCKET_MS).counts, [0, 10, 0, 0]);
        assert_eq!(
            series.rates_between(0, 1000),
            None,
            "the time before the first sample is not known"
        );
        assert_eq!(series.rates_between(60_000, 75_000), Some([0.0; 4]));
        assert_eq!(series.between(BUCKET_MS, u64::MAX).reasons, [(Reason::Locked, 26)]);
        assert_eq!(
            (series.rates(None), series.rates(Some(2))),
            ([0.0, 3.0, 0.0, 0.0], [0.0; 4])
        );
    }
}
