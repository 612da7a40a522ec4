//! The health of the cluster as this node sees it. Every page of the dashboard shows it.

use std::time::Duration;

use portcullis_client::pb::v1::{Finding, NodeVerdict};
use portcullis_cluster::VoterCount;

use super::service::NodeService;

/// The health of the cluster as this node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterHealth {
    /// This node.
    pub node: u64,
    /// The ID is empty before `init`.
    pub cluster_id: String,
    /// The ID of the leader, or 0 if this node knows none.
    pub leader: u64,
    pub voters: VoterCount,
    /// See [`NodeList::is_cut_off`](super::members::NodeList::is_cut_off).
    pub is_cut_off: bool,
    /// The verdict on this node.
    pub verdict: NodeVerdict,
    /// How old this node's data can be; `None`: unknown.
    pub staleness: Option<Duration>,
    /// The chains that let every client in.
    pub open_chains: Vec<String>,
    /// The chains that deny every client.
    pub closed_chains: Vec<String>,
    /// At a site: how old its copy is.
    pub copy: Option<Finding>,
}

impl NodeService {
    /// The health of the cluster, from memory.
    pub(crate) fn cluster_health(&self) -> ClusterHealth {
        let list = self.list_nodes();
        ClusterHealth {
            node: list.node,
            cluster_id: list.cluster_id,
            leader: list.leader,
            voters: list.voters,
            is_cut_off: list.is_cut_off,
            verdict: self.context.cluster.verdict(),
            staleness: self.context.cluster.freshness().staleness,
            open_chains: self.chains.open_chains(),
            closed_chains: self.chains.closed_chains(),
            copy: self.own_copy.check_copy().into_iter().next(),
        }
    }

    /// The voters that would remain after the removal of a node.
    pub(crate) fn voters_without(&self, node: u64) -> VoterCount {
        let mut nodes = self.context.cluster.nodes();
        nodes.retain(|other| other.id != node);
        self.context.cluster.count_voters(&nodes)
    }
}
