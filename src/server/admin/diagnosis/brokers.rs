//! Finds brokers whose logins or messages have got no decision.

use std::collections::BTreeMap;

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_cluster::NodeReport;

use super::service::DiagnosisService;
use crate::telemetry::UndecidedKind;

/// What all nodes have reported of one broker.
#[derive(Default)]
struct BrokerTrouble<'a> {
    counts: BTreeMap<&'a str, u64>,
    age_s: Option<u64>,
}

impl BrokerTrouble<'_> {
    fn text(&self) -> String {
        let mut parts = Vec::new();
        for kind in UndecidedKind::ALL {
            if let Some(number) = self.counts.get(kind.name()) {
                parts.push(format!("{number} {}", noun(kind, *number)));
            }
        }
        let age = self.age_s.unwrap_or_default();
        format!("requests went undecided until {age} s ago: {}", parts.join(", "))
    }
}

const fn noun(kind: UndecidedKind, number: u64) -> &'static str {
    let (one, several) = match kind {
        UndecidedKind::Login => ("login", "logins"),
        UndecidedKind::Publication => ("publication", "publications"),
        UndecidedKind::Subscription => ("subscription", "subscriptions"),
        UndecidedKind::Delivery => ("lost delivery", "lost deliveries"),
        UndecidedKind::Subscriber => ("disconnected subscriber", "disconnected subscribers"),
    };
    if number == 1 { one } else { several }
}

impl DiagnosisService {
    /// Whether a broker or proxy has a key of its own, or has called a node. Otherwise advice on brokers would only confuse.
    pub(super) fn has_brokers(&self, reports: &[&NodeReport]) -> bool {
        reports.iter().any(|report| report.has_brokers)
            || self.operators.operators().iter().any(|key| key.scope.adapter.is_some())
    }

    pub(super) fn check_brokers(&self, reports: &[&NodeReport]) -> Vec<Finding> {
        let mut troubles = BTreeMap::<&str, BrokerTrouble<'_>>::new();
        for requests in reports.iter().flat_map(|report| &report.undecided) {
            let trouble = troubles.entry(&requests.broker).or_default();
            let count = trouble.counts.entry(&requests.kind).or_default();
            *count = count.saturating_add(requests.count);
            trouble.age_s = Some(trouble.age_s.map_or(requests.age_s, |age| age.min(requests.age_s)));
        }
        if troubles.is_empty() {
            return Vec::new();
        }
        let keys = self.operators.operators();
        let finding = |(broker, trouble): (&str, BrokerTrouble<'_>)| {
            let name = keys.iter().find(|key| key.id == broker).map_or(broker, |key| &key.name);
            let advice = "`portcullis denials` names clients and causes. This warning ends after five quiet minutes.";
            Finding::new(
                Severity::Warning,
                "brokers",
                &format!("broker {name}"),
                trouble.text(),
                advice,
            )
        };
        troubles.into_iter().map(finding).collect()
    }
}
