//! Counts the logins and messages of brokers that have got no decision.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_client::pb::peer::v1::UndecidedRequests;
use portcullis_model::auth::Instant;

/// A broker's trouble is over after this time without any.
const QUIET_TIME: Duration = Duration::from_secs(300);
/// Each report of this node names at most this many brokers.
const MAX_BROKERS: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UndecidedKind {
    Login,
    Publication,
    Subscription,
    /// A message has not reached one of its subscribers.
    Delivery,
    /// The plugin has disconnected a subscriber before its list ended.
    Subscriber,
}

impl UndecidedKind {
    pub const ALL: [Self; 5] = [
        Self::Login,
        Self::Publication,
        Self::Subscription,
        Self::Delivery,
        Self::Subscriber,
    ];

    /// The name in metrics, in the reports of nodes, and in the polls of the plugin.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Login => "login",
            Self::Publication => "publication",
            Self::Subscription => "subscription",
            Self::Delivery => "delivery",
            Self::Subscriber => "subscriber",
        }
    }
}

/// The caller of an adapter.
#[derive(Clone, Copy)]
pub struct UndecidedAt<'a> {
    pub adapter: &'static str,
    /// The id of its API key, or `nats`.
    pub broker: &'a str,
}

#[derive(Default)]
pub struct UndecidedCounts(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    since_start: BTreeMap<(&'static str, UndecidedKind), u64>,
    recent: BTreeMap<String, Trouble>,
}

/// What has gone undecided at one broker since its last quiet time.
struct Trouble {
    counts: BTreeMap<UndecidedKind, u64>,
    last_at: Instant,
}

impl UndecidedCounts {
    pub fn add(&self, at: UndecidedAt<'_>, kind: UndecidedKind, count: u64, now: Instant) {
        let mut counts = self.0.lock();
        let total = counts.since_start.entry((at.adapter, kind)).or_default();
        *total = total.saturating_add(count);

        let recent = &mut counts.recent;
        recent.retain(|_, trouble| now.since(trouble.last_at) < QUIET_TIME);
        if recent.len() >= MAX_BROKERS && !recent.contains_key(at.broker) {
            return;
        }
        let trouble = recent.entry(at.broker.to_owned()).or_insert_with(|| Trouble {
            counts: BTreeMap::new(),
            last_at: now,
        });
        trouble.last_at = now;
        let of_kind = trouble.counts.entry(kind).or_default();
        *of_kind = of_kind.saturating_add(count);
    }

    pub(super) fn total(&self, adapter: &'static str, kind: UndecidedKind) -> u64 {
        let counts = self.0.lock();
        counts.since_start.get(&(adapter, kind)).copied().unwrap_or_default()
    }

    /// The present troubles, for the report of this node.
    pub fn report(&self, now: Instant) -> Vec<UndecidedRequests> {
        let mut report = Vec::new();
        for (broker, trouble) in &self.0.lock().recent {
            let age = now.since(trouble.last_at);
            if age >= QUIET_TIME {
                continue;
            }
            report.extend(trouble.counts.iter().map(|(kind, count)| UndecidedRequests {
                broker: broker.clone(),
                kind: kind.name().to_owned(),
                count: *count,
                age_s: age.as_secs(),
            }));
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{Clock as _, TestClock};

    use super::*;

    #[test]
    fn the_report_forgets_a_broker_after_a_quiet_time_and_the_metric_does_not() {
        let clock = TestClock::at(0);
        let counts = UndecidedCounts::default();
        let add = |broker: &str| {
            let at = UndecidedAt {
                adapter: "emqx",
                broker,
            };
            counts.add(at, UndecidedKind::Login, 2, clock.instant());
        };
        for number in 0..2 * MAX_BROKERS {
            add(&number.to_string());
        }
        assert_eq!(counts.report(clock.instant()).len(), MAX_BROKERS);
        clock.advance(QUIET_TIME);
        assert_eq!(counts.report(clock.instant()), []);
        add("0");
        assert_eq!(counts.report(clock.instant())[0].count, 2);
        assert_eq!(counts.total("emqx", UndecidedKind::Login), 4 * MAX_BROKERS as u64 + 2);
    }
}
