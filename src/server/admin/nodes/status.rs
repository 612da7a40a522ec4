//! The status of the whole cluster, as far as this node can know it.

use portcullis_client::pb::v1::NodeVerdict;
use portcullis_cluster::{NodeRole, NodeStatus};

use super::members::{MemberStatus, NodeList, log_end};
use super::service::NodeService;
use super::settings::SettingsView;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;

impl NodeService {
    /// All members, from their last reports. Needs no quorum.
    pub(crate) fn list_nodes(&self) -> NodeList {
        self.node_list(self.context.cluster.nodes(), self.context.cluster.has_quorum())
    }

    /// With `has_proof` of a quorum, this node is not cut off even if reports are missing, as they are just after its start.
    pub(in crate::admin) fn node_list(&self, mut nodes: Vec<NodeStatus>, has_proof: bool) -> NodeList {
        let own = self.context.cluster.node_id();
        let answers = |id: u64| nodes.iter().any(|node| node.id == id && node.answered);
        let has_quorum = self.context.cluster.has_quorum();
        let own_report = nodes
            .iter()
            .find(|node| node.id == own)
            .and_then(NodeStatus::recent_report);
        let mut leader = if has_quorum {
            own_report.map_or_else(|| self.context.cluster.report().leader, |report| report.leader)
        } else {
            reported_leader(&nodes)
        };
        let hears_leader = leader != own && answers(leader);
        let hears_majority = self.context.cluster.membership().has_majority(answers);
        let is_in_minority = !(nodes.is_empty() || hears_majority || hears_leader || has_proof);
        let misses_leader = !has_quorum && leader != 0 && !answers(leader);
        if is_in_minority && !misses_leader {
            leader = 0;
        }

        let is_cut_off = is_in_minority || misses_leader;
        remove_former_leaders(&mut nodes, leader);
        if is_cut_off {
            mark_as_cut_off(&mut nodes, own, &self.context.cluster.verdict_without_quorum());
        }
        NodeList {
            cluster_id: self.context.cluster.cluster_id().unwrap_or_default(),
            node: own,
            is_cut_off,
            leader,
            leader_log_index: log_end(&nodes, leader),
            voters: self.context.cluster.count_voters(&nodes),
            nodes,
        }
    }

    pub async fn get_settings(&self, _: &Call<op::GetSettings>) -> Result<SettingsView, AdminError> {
        self.context.ensure_linearizable(ReadFor::Response).await?;
        Ok(self.settings())
    }

    pub fn get_nodes(&self, _: &Call<op::ListNodes>) -> NodeList {
        self.list_nodes()
    }

    /// One member, and the end of the leader's log. 0 means this node.
    pub fn get_node(&self, _: &Call<op::ListNodes>, id: u64) -> Result<MemberStatus, AdminError> {
        self.node_status(id)
    }
}

/// The node that says that it leads, or a silent one through which another node has its quorum. 0: there is none.
fn reported_leader(nodes: &[NodeStatus]) -> u64 {
    let reports = || nodes.iter().filter_map(NodeStatus::recent_report);
    let is_silent = |id: u64| id != 0 && reports().all(|report| report.id != id);
    let witnesses = reports()
        .filter(|report| report.role() == NodeRole::Leader || (report.has_quorum() && is_silent(report.leader)));
    witnesses
        .max_by_key(|report| report.term)
        .map_or(0, |report| report.leader)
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
fn mark_as_cut_off(nodes: &mut [NodeStatus], own: u64, own_verdict: &NodeVerdict) {
    for node in nodes {
        if !node.answered {
            node.error = format!("{}, but node {own} itself is cut off", node.error);
        }
        if node.id == own
            && let Some(report) = &mut node.report
        {
            report.leader = 0;
            report.has_quorum = Some(false);
            report.verdict = Some(own_verdict.clone());
            if report.role() == NodeRole::Leader {
                report.set_role(NodeRole::Candidate);
            }
        }
    }
}
