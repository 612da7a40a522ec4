//! Counts the voters that work, and how many of them the cluster can lose.

use std::collections::BTreeSet;

use super::reports::NodeStatus;
use crate::handle::Cluster;

/// The voters as one node sees them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VoterCount {
    pub voters: usize,
    /// Voters that have reported lately, including this node.
    pub answering: usize,
    /// Answering voters that are ready and have a quorum.
    pub working: usize,
    /// If any this many voters stop, a majority remains whose nodes can all call each other.
    pub spare: usize,
}

impl VoterCount {
    /// During a change of the voters, the old and the new group each need a majority. Then this counts the weaker group.
    pub fn of(groups: &[BTreeSet<u64>], nodes: &[NodeStatus]) -> Self {
        let counts = groups.iter().map(|group| Self::of_group(group, nodes));
        let weakest = counts.min_by_key(|count| (count.answering >= count.needed(), count.spare));
        weakest.unwrap_or_default()
    }

    fn of_group(group: &BTreeSet<u64>, nodes: &[NodeStatus]) -> Self {
        let voters: Vec<_> = nodes.iter().filter(|node| group.contains(&node.id)).collect();
        let working: Vec<_> = voters.iter().copied().filter(|node| works(node)).collect();
        let mut count = Self {
            voters: voters.len(),
            answering: voters.iter().filter(|node| node.answered).count(),
            working: working.len(),
            spare: 0,
        };
        count.spare = spare_among(&working, count.needed());
        count
    }

    /// The number of voters that must agree.
    pub const fn needed(self) -> usize {
        self.voters / 2 + 1
    }

    /// Whether only failing calls keep the cluster from losing as many voters as work beyond the majority.
    pub const fn lacks_calls(self) -> bool {
        self.spare < self.working.saturating_sub(self.needed())
    }
}

impl Cluster {
    pub fn count_voters(&self, nodes: &[NodeStatus]) -> VoterCount {
        VoterCount::of(&self.membership().voter_groups, nodes)
    }
}

/// The nodes of a site without a usable copy refuse logins, but they take changes.
fn works(node: &NodeStatus) -> bool {
    let report = node.recent_report();
    node.verdict().is_serving() || report.is_some_and(|report| report.ready && report.has_quorum())
}

/// By how many nodes the largest group that can all call each other exceeds `needed`.
fn spare_among(nodes: &[&NodeStatus], needed: usize) -> usize {
    if nodes.len() <= needed {
        return 0;
    }
    let Some(pair) = failing_pair(nodes) else {
        return nodes.len() - needed;
    };
    let spare_without = |id: u64| {
        let rest: Vec<_> = nodes.iter().copied().filter(|node| node.id != id).collect();
        spare_among(&rest, needed)
    };
    pair.into_iter().map(spare_without).max().unwrap_or_default()
}

fn failing_pair(nodes: &[&NodeStatus]) -> Option<[u64; 2]> {
    for from in nodes {
        if let Some(to) = nodes.iter().find(|to| to.id != from.id && !from.reaches(to.id)) {
            return Some([from.id, to.id]);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use portcullis_client::pb::v1::NodeVerdict;

    use super::*;
    use crate::NodeReport;

    /// Serving voters, between which all calls but the `blocked` ones work.
    fn voters(count: u64, blocked: &[(u64, u64)]) -> Vec<NodeStatus> {
        let node = |id: u64| NodeStatus {
            id,
            member: Default::default(),
            voter: true,
            answered: true,
            report: Some(NodeReport {
                ready: true,
                has_quorum: Some(true),
                verdict: Some(NodeVerdict::serving()),
                reached_nodes: (1..=count).filter(|to| !blocked.contains(&(id, *to))).collect(),
                ..NodeReport::default()
            }),
            authenticators: Vec::new(),
            age: None,
            error: String::new(),
            clock_offset_ms: None,
        };
        (1..=count).map(node).collect()
    }

    fn spare(nodes: &[NodeStatus]) -> usize {
        VoterCount::of(&[nodes.iter().map(|node| node.id).collect()], nodes).spare
    }

    #[test]
    fn the_spare_voters_follow_from_the_calls_that_work() {
        assert_eq!(spare(&voters(1, &[])), 0);
        assert_eq!(spare(&voters(3, &[])), 1);
        assert_eq!(spare(&voters(3, &[(2, 3)])), 0);
        assert_eq!(spare(&voters(5, &[])), 2);
        assert_eq!(spare(&voters(5, &[(1, 5), (2, 5), (5, 3)])), 1);
        assert_eq!(spare(&voters(5, &[(1, 2), (3, 4)])), 0);
    }

    #[test]
    fn a_voter_that_is_silent_or_has_no_quorum_is_no_spare() {
        let mut nodes = voters(5, &[]);
        nodes[0].answered = false;
        assert_eq!(spare(&nodes), 1);
        let report = nodes[1].report.as_mut().unwrap();
        report.has_quorum = Some(false);
        report.verdict = Some(NodeVerdict::stale(String::new(), Default::default()));
        assert_eq!(spare(&nodes), 0);
    }

    #[test]
    fn during_a_change_of_the_voters_the_weaker_group_counts() {
        let count = VoterCount::of(&[[1, 2].into(), [1, 2, 3].into()], &voters(3, &[]));
        assert_eq!((count.voters, count.spare), (2, 0));
    }
}
