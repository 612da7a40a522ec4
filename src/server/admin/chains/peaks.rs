//! The highest rate of each authenticator over all nodes together. The peaks of single nodes can be at different times.

use std::collections::HashMap;

use parking_lot::Mutex;
use portcullis_cluster::NodeStatus;
use portcullis_model::auth::{AuthenticatorKey, Timestamp};

#[derive(Default)]
pub(crate) struct PeakRates(Mutex<HashMap<AuthenticatorKey, Peak>>);

#[derive(Default)]
struct Peak {
    rate: f64,
    /// The start of the oldest counts among the nodes. A reset of the metrics changes it, and so ends the peak.
    counted_since: Option<Timestamp>,
}

impl PeakRates {
    /// Takes the present rates. Authenticators that no node reports are forgotten.
    pub(crate) fn observe(&self, nodes: &[NodeStatus]) {
        let mut present = HashMap::<AuthenticatorKey, Peak>::new();
        for node in nodes {
            for report in &node.authenticators {
                let sum = present.entry(report.key.clone()).or_default();
                sum.counted_since = earliest(sum.counted_since, report.metrics.counted_since);
                if node.answered {
                    sum.rate += report.metrics.rate;
                }
            }
        }
        let mut peaks = self.0.lock();
        for (key, sum) in &mut present {
            if let Some(peak) = peaks.get(key)
                && peak.counted_since == sum.counted_since
            {
                sum.rate = sum.rate.max(peak.rate);
            }
        }
        *peaks = present;
    }

    pub(super) fn of(&self, key: &AuthenticatorKey) -> f64 {
        self.0.lock().get(key).map_or(0.0, |peak| peak.rate)
    }
}

pub(super) fn earliest(one: Option<Timestamp>, other: Option<Timestamp>) -> Option<Timestamp> {
    one.into_iter().chain(other).min()
}
