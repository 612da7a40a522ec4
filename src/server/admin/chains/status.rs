//! How each authenticator works on each node. Tests settings there, and resets metrics and caches.

use std::time::Duration;

use portcullis_cluster::NodeStatus;
use portcullis_model::auth::{
    AuthenticatorKey, BackendUsage, Health, MetricsSnapshot, ProviderStatus, Reason, Timestamp,
};
use portcullis_store::Role;

use super::list::AuthenticatorView;
use super::peaks::earliest;
use super::service::ChainService;
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;

/// The status that the answering nodes have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommonStatus {
    /// No node answers.
    Unknown,
    Same(ProviderStatus),
    /// The nodes report different statuses.
    Inconsistent,
}

/// The status of one authenticator in the cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct AuthenticatorStatus {
    pub status: CommonStatus,
    pub nodes: Vec<NodeAuthenticatorStatus>,
    /// Counters and rates are sums, without the rates of silent nodes. Latencies are those of the slowest answering node.
    pub total: MetricsSnapshot,
}

/// The status of one authenticator on one node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeAuthenticatorStatus {
    pub node: u64,
    /// Whether the node has reported lately. If not, the fields below are from its last report.
    pub answered: bool,
    /// `None`: the node has never reported this authenticator.
    pub health: Option<Health>,
    pub figures: MetricsSnapshot,
    pub usage: BackendUsage,
    /// The age of the last report.
    pub age: Option<Duration>,
    /// Why the node counts as silent.
    pub error: String,
}

impl ChainService {
    /// The status of one authenticator, from the latest reports of the nodes. Needs no quorum.
    pub(crate) fn authenticator_status(&self, key: &AuthenticatorKey) -> Result<AuthenticatorStatus, AdminError> {
        self.authenticator_record(key)?;
        let nodes = self.context.cluster.nodes();
        self.peak_rates.observe(&nodes);
        Ok(self.status_on(&nodes, key))
    }

    fn status_on(&self, nodes: &[NodeStatus], key: &AuthenticatorKey) -> AuthenticatorStatus {
        let mut status = AuthenticatorStatus::new(nodes.iter().map(|node| node_status(node, key)).collect());
        status.total.rate_max = status.total.rate_max.max(self.peak_rates.of(key));
        status
    }

    /// The authenticators of a chain in their order, each with its status. An empty name means all chains. Needs no quorum.
    pub(crate) fn chain_status(&self, chain: &str) -> Vec<(AuthenticatorView, AuthenticatorStatus)> {
        self.chain_status_on(&self.context.cluster.nodes(), chain)
    }

    pub(in crate::admin) fn chain_status_on(
        &self,
        nodes: &[NodeStatus],
        chain: &str,
    ) -> Vec<(AuthenticatorView, AuthenticatorStatus)> {
        self.peak_rates.observe(nodes);
        let with_status = |view: AuthenticatorView| {
            let status = self.status_on(nodes, &view.record.key);
            (view, status)
        };
        let views = self.authenticators(Role::Viewer, chain);
        views.into_iter().map(with_status).collect()
    }

    /// Notes the rates in the reports of these nodes.
    pub(in crate::admin) fn observe_peaks(&self, nodes: &[NodeStatus]) {
        self.peak_rates.observe(nodes);
    }

    /// This node can lag, so it needs a quorum to say that an authenticator does not exist.
    pub(in crate::admin) async fn catch_up_if_missing(
        &self,
        key: &AuthenticatorKey,
        purpose: ReadFor,
    ) -> Result<(), AdminError> {
        if self.context.store.authenticator(key).is_none() {
            self.context.ensure_linearizable(purpose).await?;
        }
        Ok(())
    }
}

impl AuthenticatorStatus {
    pub(crate) fn new(nodes: Vec<NodeAuthenticatorStatus>) -> Self {
        let total = nodes.iter().fold(MetricsSnapshot::default(), add_metrics);
        Self {
            status: common_status(&nodes),
            nodes,
            total,
        }
    }

    /// The nodes that have not reported lately.
    pub fn silent(&self) -> Vec<u64> {
        let silent = self.nodes.iter().filter(|node| !node.answered);
        silent.map(|node| node.node).collect()
    }
}

fn node_status(node: &NodeStatus, key: &AuthenticatorKey) -> NodeAuthenticatorStatus {
    let report = node.authenticators.iter().find(|report| report.key == *key).cloned();
    let status = NodeAuthenticatorStatus {
        node: node.id,
        answered: node.answered,
        age: node.age,
        error: node.error.clone(),
        ..NodeAuthenticatorStatus::default()
    };
    match report {
        Some(report) => NodeAuthenticatorStatus {
            health: Some(report.health),
            figures: report.metrics,
            usage: report.usage,
            ..status
        },
        None => {
            let error = "this node has not opened the authenticator yet".to_owned();
            let opening = Health::new(ProviderStatus::Connecting, error, Timestamp::default());
            NodeAuthenticatorStatus {
                health: node.answered.then_some(opening),
                ..status
            }
        }
    }
}

fn common_status(nodes: &[NodeAuthenticatorStatus]) -> CommonStatus {
    let answering = nodes.iter().filter(|node| node.answered);
    let mut statuses = answering.filter_map(|node| Some(node.health.as_ref()?.status));
    match statuses.next() {
        None => CommonStatus::Unknown,
        Some(first) if statuses.all(|status| status == first) => CommonStatus::Same(first),
        Some(_) => CommonStatus::Inconsistent,
    }
}

fn add_metrics(total: MetricsSnapshot, node: &NodeAuthenticatorStatus) -> MetricsSnapshot {
    let metrics = &node.figures;
    // The counters of a silent node stay true, but its rates and latencies do not.
    let recent = if node.answered {
        metrics
    } else {
        &MetricsSnapshot::default()
    };
    MetricsSnapshot {
        total: total.total.saturating_add(metrics.total),
        success: total.success.saturating_add(metrics.success),
        failed: total.failed.saturating_add(metrics.failed),
        nomatch: total.nomatch.saturating_add(metrics.nomatch),
        failures: total.failures.saturating_add(metrics.failures),
        rate: total.rate + recent.rate,
        rate_last5m: total.rate_last5m + recent.rate_last5m,
        // The peaks of two nodes may have been at different times.
        rate_max: total.rate_max.max(metrics.rate_max),
        p50: total.p50.max(recent.p50),
        p99: total.p99.max(recent.p99),
        max: total.max.max(recent.max),
        counted_since: earliest(total.counted_since, metrics.counted_since),
        reasons: add_reasons(&total.reasons, &metrics.reasons),
    }
}

fn add_reasons(total: &[(Reason, u64)], node: &[(Reason, u64)]) -> Vec<(Reason, u64)> {
    let count = |reason: &Reason| {
        let counts = total.iter().chain(node).filter(|(other, _)| other == reason);
        counts.fold(0, |sum: u64, (_, count)| sum.saturating_add(*count))
    };
    let counts = Reason::ALL.iter().map(|reason| (*reason, count(reason)));
    counts.filter(|(_, count)| *count > 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(node: u64, answered: bool, status: ProviderStatus) -> NodeAuthenticatorStatus {
        NodeAuthenticatorStatus {
            node,
            answered,
            health: Some(Health::new(status, String::new(), Timestamp(0))),
            figures: MetricsSnapshot {
                total: 10 + node,
                rate: 1.0,
                rate_last5m: 2.0,
                rate_max: 5.0 - node as f64,
                reasons: vec![(Reason::BackendTimeout, 1)],
                ..MetricsSnapshot::default()
            },
            ..NodeAuthenticatorStatus::default()
        }
    }

    #[test]
    fn counters_and_rates_add_up_and_peaks_do_not() {
        let up = ProviderStatus::Connected;
        let total = AuthenticatorStatus::new(vec![node(1, true, up), node(2, true, up)]).total;
        assert_eq!((total.total, total.rate, total.rate_max), (23, 2.0, 4.0));
        assert_eq!(total.reasons, [(Reason::BackendTimeout, 2)]);
    }

    #[test]
    fn of_a_silent_node_the_counters_count_and_the_rates_do_not() {
        let up = ProviderStatus::Connected;
        let status = AuthenticatorStatus::new(vec![node(1, true, up), node(2, false, up)]);
        assert_eq!(status.silent(), [2]);
        let total = &status.total;
        assert_eq!((total.total, total.rate, total.rate_last5m), (23, 1.0, 2.0));
    }

    #[test]
    fn nodes_that_differ_are_inconsistent_and_silent_nodes_do_not_count() {
        let up = ProviderStatus::Connected;
        let down = ProviderStatus::Disconnected;
        let status = |second| AuthenticatorStatus::new(vec![node(1, true, up), second]).status;
        assert_eq!(status(node(2, true, down)), CommonStatus::Inconsistent);
        assert_eq!(status(node(2, false, down)), CommonStatus::Same(up));
        let silent = AuthenticatorStatus::new(vec![node(1, false, up)]);
        assert_eq!(silent.status, CommonStatus::Unknown);
    }
}
