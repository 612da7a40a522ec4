//! Finds programs whose API key the nodes refuse.

use std::collections::{BTreeMap, BTreeSet};

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_cluster::NodeStatus;

use super::service::DiagnosisService;

#[derive(Default)]
struct RefusedCalls<'a> {
    count: u64,
    addresses: BTreeSet<&'a str>,
}

impl DiagnosisService {
    pub(super) fn check_refused_keys(&self, nodes: &[NodeStatus]) -> Vec<Finding> {
        let reports = nodes.iter().filter(|node| node.answered).flat_map(|node| &node.report);
        let mut by_key = BTreeMap::<Option<&str>, RefusedCalls<'_>>::new();
        for refused in reports.flat_map(|report| &report.refused_keys) {
            let calls = by_key.entry(refused.key_id.as_deref()).or_default();
            calls.count = calls.count.saturating_add(refused.count);
            calls.addresses.insert(&refused.address);
        }
        by_key
            .into_iter()
            .map(|(id, calls)| self.refusal_finding(id, calls))
            .collect()
    }

    fn refusal_finding(&self, key_id: Option<&str>, calls: RefusedCalls<'_>) -> Finding {
        let key = key_id.and_then(|id| self.context.store.operator(id));
        let why = match &key {
            Some(key) if key.scope.has_expired(self.context.clock.now()) => "the key has expired",
            Some(_) => "the secret is wrong or rotated, or the key's role or limits forbid the call",
            None if key_id.is_some() => "the key is deleted, or belongs to another cluster",
            None => "the key is missing or not valid",
        };
        let about = match key.as_ref().map(|key| key.name.as_str()).or(key_id) {
            Some(name) => format!("API key {name}"),
            None => "API keys".to_owned(),
        };
        let addresses = Vec::from_iter(calls.addresses).join(", ");
        let found = match calls.count {
            1 => format!("1 call from {addresses} was refused, because {why}"),
            count => format!("{count} calls from {addresses} were refused, because {why}"),
        };
        let advice = "Give that program a valid key. This warning ends after five quiet minutes.";
        Finding::new(Severity::Warning, "keys", &about, found, advice)
    }
}
