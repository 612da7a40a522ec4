//! The status of the whole cluster, as far as this node can know it.

use portcullis_client::pb::v1::Finding;
use portcullis_cluster::{NodeRole, NodeStatus};
use portcullis_model::auth::AuthenticatorKey;

use super::members::{NodeList, log_end};
use crate::admin::access::{Call, op};
use crate::admin::authenticators::status::AuthenticatorStatus;
use crate::admin::handle::Admin;

/// All parts come from the same reports.
pub struct ClusterStatus {
    pub members: NodeList,
    pub authenticators: Vec<StatusRow>,
    pub findings: Vec<Finding>,
    pub warnings: Vec<String>,
}

pub struct StatusRow {
    pub key: AuthenticatorKey,
    pub status: AuthenticatorStatus,
    /// The number of its built-in users.
    pub users: u64,
}

impl Admin {
    /// Asks all nodes, and takes less than a second. Needs no quorum.
    pub async fn get_cluster_status(&self, _: &Call<op::Diagnose>) -> ClusterStatus {
        let nodes = self.cluster.ask_for_status().await;
        // A voter has just asked the others, which is newer than its last proof of a quorum.
        let is_voter = self.cluster.membership().voters.contains(&self.cluster.node_id());
        let members = self.node_list(nodes, !is_voter && self.cluster.has_quorum());
        let rows = self
            .chain_status_on(&members.nodes, "")
            .into_iter()
            .map(|(view, status)| StatusRow {
                users: self.count_users(&view.record.key),
                key: view.record.key,
                status,
            });
        ClusterStatus {
            authenticators: rows.collect(),
            findings: self.diagnose_nodes(&members),
            warnings: self.settings().warnings,
            members,
        }
    }

    /// All members, from their last reports. Needs no quorum.
    pub(crate) fn list_nodes(&self) -> NodeList {
        self.node_list(self.cluster.nodes(), self.cluster.has_quorum())
    }

    /// With `has_proof` of a quorum, this node is not cut off even if reports are missing, as they are just after its start.
    fn node_list(&self, mut nodes: Vec<NodeStatus>, has_proof: bool) -> NodeList {
        let own = self.cluster.node_id();
        let report_of = |id: u64| {
            let node = nodes.iter().find(|node| node.id == id && node.answered)?;
            node.report.as_ref()
        };
        let known_leader = report_of(own).map_or_else(|| self.cluster.report().leader, |report| report.leader);
        let still_leads = report_of(known_leader).is_some_and(|report| report.role() == NodeRole::Leader);
        let follows_leader = still_leads && known_leader != own;
        let hears_majority = self.cluster.membership().has_majority(|id| report_of(id).is_some());
        let is_cut_off = !(nodes.is_empty() || hears_majority || follows_leader || has_proof);
        let has_leader = !is_cut_off && (still_leads || self.cluster.has_quorum());
        let leader = if has_leader { known_leader } else { 0 };
        remove_former_leaders(&mut nodes, leader);
        if is_cut_off {
            mark_as_cut_off(&mut nodes, own);
        }
        NodeList {
            cluster_id: self.cluster.cluster_id().unwrap_or_default(),
            node: own,
            is_cut_off,
            leader,
            leader_log_index: log_end(&nodes, leader),
            nodes,
        }
    }
}

/// The last report of a former leader still names that role.
fn remove_former_leaders(nodes: &mut [NodeStatus], leader: u64) {
    let newest_term = nodes
        .iter()
        .flat_map(|node| &node.report)
        .map(|report| report.term)
        .max();
    for node in nodes.iter_mut().filter(|node| node.id != leader) {
        if let Some(report) = &mut node.report
            && report.role() == NodeRole::Leader
            && (!node.answered || Some(report.term) < newest_term)
        {
            report.set_role(NodeRole::Unspecified);
        }
    }
}

/// A node that is cut off cannot tell whether the silent nodes work.
fn mark_as_cut_off(nodes: &mut [NodeStatus], own: u64) {
    for node in nodes {
        if !node.answered {
            node.error = format!("{}, but node {own} itself is cut off", node.error);
        }
        if node.id == own
            && let Some(report) = &mut node.report
        {
            report.leader = 0;
            report.has_quorum = Some(false);
            if report.role() == NodeRole::Leader {
                report.set_role(NodeRole::Candidate);
            }
        }
    }
}
