//! Asks the other nodes for their reports now, for a caller who wants the present status.

use std::time::Duration;

use futures_util::future::join_all;
use portcullis_client::pb::peer::v1::ReportRequest;
use portcullis_model::auth::Clock as _;

use super::reports::NodeStatus;
use crate::handle::Cluster;

/// The whole status must take less than a second.
const TIMEOUT: Duration = Duration::from_millis(700);
/// A node that is known to be silent delays the status only this long.
const TIMEOUT_IF_SILENT: Duration = Duration::from_millis(300);
/// A more distant node could miss the timeout while all is well, so its last report stands.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(150);

impl Cluster {
    /// Like [`Self::nodes`], with new reports. A near voter that does not answer in time counts as silent.
    pub async fn ask_for_status(&self) -> Vec<NodeStatus> {
        let inner = &self.inner;
        let began = inner.clock.instant();
        let request = ReportRequest {
            wants_report: true,
            ..inner.report_request()
        };
        let mut asked = self.nodes();
        asked.retain(|node| self.is_worth_asking(node));
        let failures = join_all(asked.iter().map(|node| self.failure_of(node, request.clone()))).await;

        let mut nodes = self.nodes();
        let waited = inner.clock.instant().since(began);
        for (asked, failure) in asked.iter().zip(failures) {
            // The link of a learner can be busy for seconds.
            let is_among_voters = asked.voter && inner.raft.is_voter(inner.node_id);
            if let Some(failure) = failure
                && let Some(node) = nodes.iter_mut().find(|node| node.id == asked.id)
                && is_among_voters
                && node.answered
                && node.age >= Some(waited)
            {
                node.answered = false;
                node.error = failure.to_owned();
            }
        }
        nodes
    }

    fn is_worth_asking(&self, node: &NodeStatus) -> bool {
        let links = &self.inner.links;
        let is_distant = links.recent_round_trips().get(&node.id) > Some(&MAX_ROUND_TRIP);
        // The first call after a start includes the handshake, so a near node can seem distant before it has reported.
        let keeps_last_report = is_distant && node.report.is_some();
        let can_only_send = node.answered && links.is_failing(node.id);
        node.id != self.node_id() && !keeps_last_report && !can_only_send
    }

    /// Records the report of a node, or says why there is none.
    async fn failure_of(&self, node: &NodeStatus, request: ReportRequest) -> Option<&'static str> {
        let is_silent = !node.answered && node.report.is_some();
        let timeout = if is_silent { TIMEOUT_IF_SILENT } else { TIMEOUT };
        let peer = node.member.peer_node(node.id);
        let Ok(response) = self.inner.peers.exchange_reports(&peer, request, timeout).await else {
            return Some("no answer just now");
        };
        // Release 0.4.0 answers without a report.
        if let Some(report) = response.report {
            self.inner.record_report(node.id, report);
        }
        None
    }
}
