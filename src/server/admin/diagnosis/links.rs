//! Health checks of the links between the nodes: whether the timing suits their distance, and whether each works both ways.

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_cluster::NodeStatus;

use crate::admin::diagnosis::nodes::{CLUSTER, node_list};
use crate::admin::nodes::members::NodeList;

/// The leader needs two round trips to prove its quorum again, and a lost packet can double that.
const ROUND_TRIPS_PER_ELECTION: u64 = 4;

/// The longest round trip between two voters.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Distance {
    millis: u64,
    from: u64,
    to: u64,
}

pub(super) fn check_links(list: &NodeList) -> Vec<Finding> {
    let answering: Vec<_> = list.nodes.iter().filter(|node| node.answered).collect();
    let mut findings = Vec::from_iter(check_timing(&answering));
    findings.extend(list.nodes.iter().flat_map(|node| check_calls_to(node, list)));
    let mut reports = answering.iter().flat_map(|node| &node.report);
    if let Some(slow) = reports.find_map(|report| report.slow_node) {
        let found = "it receives changes slowly, so imports and re-encryption keep to its pace";
        let advice = "Wait, or give it a faster link. Other changes do not wait for it.";
        findings.push(Finding::new(
            Severity::Warning,
            "links",
            &format!("node {slow}"),
            found,
            advice,
        ));
    }
    findings
}

fn check_timing(nodes: &[&NodeStatus]) -> Option<Finding> {
    let voters: Vec<_> = nodes
        .iter()
        .filter(|node| node.voter)
        .flat_map(|node| &node.report)
        .collect();
    let mut distances = Vec::new();
    for from in &voters {
        for to in &voters {
            distances.extend(from.round_trips_ms.get(&to.id).map(|millis| Distance {
                millis: u64::from(*millis),
                from: from.id,
                to: to.id,
            }));
        }
    }
    let Distance { millis, from, to } = distances.into_iter().max()?;
    // A node of an earlier release does not report its timing.
    let election = voters
        .iter()
        .map(|report| report.election_min_ms)
        .filter(|millis| *millis > 0)
        .min()?;

    let needed = millis * ROUND_TRIPS_PER_ELECTION;
    if needed <= election {
        let found = format!("the voters are up to {millis} ms apart, which suits their timing");
        return Some(Finding::ok("timing", CLUSTER, found));
    }
    let found =
        format!("the voters {from} and {to} are {millis} ms apart, too far for an election timeout of {election} ms");
    let shortest = (needed + 1).next_multiple_of(500);
    let advice = format!(
        "Set `raft.election_min_ms` to {shortest} and `raft.election_max_ms` to {} on all voters.",
        2 * shortest
    );
    Some(Finding::new(Severity::Warning, "timing", CLUSTER, found, advice))
}

/// Names the nodes whose calls to this one fail, and its port. That no node can call a stopped one needs no finding.
pub fn check_calls_to(node: &NodeStatus, list: &NodeList) -> Vec<Finding> {
    if !is_running(node, list) {
        return Vec::new();
    }
    let findings = [check_reached(node, list), check_quickly_reached(node, list)];
    findings.into_iter().flatten().collect()
}

fn is_running(node: &NodeStatus, list: &NodeList) -> bool {
    node.answered || list.witness_of(node).is_some()
}

/// A node can send its reports, although others cannot call it.
fn check_reached(node: &NodeStatus, list: &NodeList) -> Option<Finding> {
    let fails = |caller: &&NodeStatus| match caller.recent_report() {
        Some(report) => report.unreached_nodes.contains(&node.id),
        None => node.id == list.node && is_running(caller, list),
    };
    let callers: Vec<_> = list.nodes.iter().filter(fails).map(|caller| caller.id).collect();
    link_finding(node, &callers, "cannot reach it")
}

/// Learners may be far away.
fn check_quickly_reached(node: &NodeStatus, list: &NodeList) -> Option<Finding> {
    let is_slow = |caller: &&NodeStatus| {
        let report = caller.recent_report();
        let is_answered = report.is_some_and(|report| report.round_trips_ms.contains_key(&node.id));
        node.voter && caller.voter && is_answered && !caller.reaches(node.id)
    };
    let callers: Vec<_> = list.nodes.iter().filter(is_slow).map(|caller| caller.id).collect();
    link_finding(node, &callers, "cannot reach it in time")
}

fn link_finding(node: &NodeStatus, callers: &[u64], problem: &str) -> Option<Finding> {
    if callers.is_empty() {
        return None;
    }
    let about = format!("node {}", node.id);
    let found = format!("{} {problem} at {}", node_list(callers), node.member.peer_address);
    let advice =
        "Every member must be able to call every other. If this lasts, check its `peer.advertise` and the firewalls.";
    Some(Finding::new(Severity::Warning, "links", &about, found, advice))
}

#[cfg(test)]
mod tests {
    use portcullis_cluster::NodeReport;

    use super::*;

    /// Nodes 1 and 2 vote. The learner 3 is a second away from both.
    fn nodes(voter_distance: u32) -> NodeList {
        let node = |id: u64| NodeStatus {
            id,
            member: Default::default(),
            voter: id < 3,
            answered: true,
            report: Some(NodeReport {
                id,
                election_min_ms: 750,
                round_trips_ms: [(1 + id % 2, voter_distance), (3, 1000)].into(),
                ..NodeReport::default()
            }),
            authenticators: Vec::new(),
            age: None,
            error: String::new(),
            clock_offset_ms: None,
        };
        NodeList {
            cluster_id: String::new(),
            node: 2,
            is_cut_off: false,
            leader: 1,
            leader_log_index: 0,
            voters: Default::default(),
            nodes: (1..=3).map(node).collect(),
        }
    }

    #[test]
    fn the_timing_must_suit_the_distance_of_the_voters() {
        let near = check_links(&nodes(150));
        assert!(matches!(near.as_slice(), [timing] if timing.severity() == Severity::Ok));
        let far = check_links(&nodes(300)).remove(0);
        assert_eq!(far.severity(), Severity::Warning);
        assert!(
            far.advice.contains("to 1500 and") && far.advice.contains("to 3000 on"),
            "{far:?}"
        );
    }

    #[test]
    fn a_node_that_reports_but_cannot_be_called_is_named() {
        let mut list = nodes(1);
        list.nodes[1].report.as_mut().unwrap().unreached_nodes = vec![3];
        let links = |list: &NodeList| {
            let findings = check_links(list).into_iter().skip(1);
            Vec::from_iter(findings.map(|link| format!("{}: {}", link.about, link.found)))
        };
        assert_eq!(links(&list), ["node 3: node 2 cannot reach it at "]);
        list.nodes[2].answered = false;
        assert!(links(&list).is_empty(), "a silent node has its own finding");

        list.nodes[0].report.as_mut().unwrap().reached_nodes = vec![3];
        assert_eq!(
            links(&list),
            [
                "node 2: node 3 cannot reach it at ",
                "node 3: node 2 cannot reach it at "
            ]
        );
    }
}
