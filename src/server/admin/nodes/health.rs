//! The health of the cluster as this node sees it. Every page of the dashboard shows it.

use std::collections::BTreeSet;
use std::time::Duration;

use portcullis_cluster::NodeStatus;

use crate::admin::handle::Admin;

/// How long a proof of freshness also proves that there is a quorum. Nodes count as silent after the same time.
const PROOF_VALID: Duration = Duration::from_secs(3);

/// How many voters there are and answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quorum {
    pub voters: usize,
    /// Voters that have reported lately, including this node.
    pub answering: usize,
}

impl Quorum {
    /// Counts all voters but `without`. During a change of the voters, the old and the new group each need a majority. Then this
    /// is the group that can lose fewer nodes.
    pub(crate) fn count(groups: &[BTreeSet<u64>], nodes: &[NodeStatus], without: Option<u64>) -> Self {
        let count = |group: &BTreeSet<u64>| {
            let voters = || {
                nodes
                    .iter()
                    .filter(|node| group.contains(&node.id) && Some(node.id) != without)
            };
            Self {
                voters: voters().count(),
                answering: voters().filter(|node| node.answered).count(),
            }
        };
        let weakest = groups
            .iter()
            .map(count)
            .min_by_key(|group| (group.is_reached(), group.can_lose()));
        weakest.unwrap_or_default()
    }

    /// The number of voters that must agree.
    pub const fn needed(self) -> usize {
        self.voters / 2 + 1
    }

    pub const fn is_reached(self) -> bool {
        self.answering >= self.needed()
    }

    /// How many more voters may fail before changes stop.
    pub const fn can_lose(self) -> usize {
        self.answering.saturating_sub(self.needed())
    }
}

/// The health of the cluster as this node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterHealth {
    /// This node.
    pub node: u64,
    /// The ID is empty before `init`.
    pub cluster_id: String,
    /// The ID of the leader, or 0 if this node knows none.
    pub leader: u64,
    pub quorum: Quorum,
    /// How old this node's data can be; `None`: unknown.
    pub staleness: Option<Duration>,
    /// Whether this node decides no logins, for example because its data is older than `max_staleness`.
    pub refuses_logins: bool,
    /// The chains that let every client in.
    pub open_chains: Vec<String>,
    /// The chains that deny every client.
    pub closed_chains: Vec<String>,
    /// At a site: how old its copy is.
    pub copy: Option<portcullis_client::pb::v1::Finding>,
}

impl ClusterHealth {
    /// Whether changes are possible. Just after a start, a proof of freshness can arrive before the first reports of the voters.
    pub fn has_quorum(&self) -> bool {
        self.quorum.is_reached() || self.staleness.is_some_and(|age| age < PROOF_VALID)
    }
}

impl Admin {
    /// The health of the cluster, from memory.
    pub(crate) fn cluster_health(&self) -> ClusterHealth {
        let list = self.list_nodes();
        ClusterHealth {
            node: list.node,
            cluster_id: list.cluster_id,
            leader: list.leader,
            quorum: Quorum::count(&self.cluster.membership().voter_groups, &list.nodes, None),
            staleness: self.cluster.freshness().staleness,
            refuses_logins: self.cluster.check_fresh().is_err(),
            open_chains: self.open_chains(),
            closed_chains: self.closed_chains(),
            copy: self.check_copy().into_iter().next(),
        }
    }

    /// The quorum of the cluster without this node.
    pub(crate) fn quorum_without(&self, node: u64) -> Quorum {
        Quorum::count(
            &self.cluster.membership().voter_groups,
            &self.cluster.nodes(),
            Some(node),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::{ClusterHealth, Duration, Quorum};

    #[test]
    fn only_voters_that_answer_can_be_lost() {
        let can_lose = |voters, answering| Quorum { voters, answering }.can_lose();
        assert_eq!(
            [can_lose(3, 3), can_lose(3, 2), can_lose(3, 1), can_lose(5, 5)],
            [1, 0, 0, 2]
        );
    }

    #[test]
    fn a_majority_or_a_fresh_proof_is_a_quorum() {
        let has_quorum = |voters, answering, staleness_ms: Option<u64>| {
            let health = ClusterHealth {
                quorum: Quorum { voters, answering },
                staleness: staleness_ms.map(Duration::from_millis),
                ..ClusterHealth::default()
            };
            health.has_quorum()
        };
        assert!(has_quorum(3, 2, None) && has_quorum(1, 1, None));
        assert!(!has_quorum(3, 1, None) && !has_quorum(0, 0, None));
        assert!(has_quorum(3, 1, Some(400)) && !has_quorum(3, 1, Some(4000)));
    }
}
