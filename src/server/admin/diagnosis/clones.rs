//! Reports copies of running nodes, such as cloned virtual machines.

use std::collections::BTreeMap;

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_cluster::{NodeStatus, Original};

/// The cluster refuses the copies, so they are no failure.
pub(super) fn check_clones(nodes: &[NodeStatus]) -> Vec<Finding> {
    let reports = nodes.iter().filter(|node| node.answered).flat_map(|node| &node.report);
    let clones = reports.flat_map(|report| &report.clones);
    let by_node: BTreeMap<_, _> = clones.map(|clone| (clone.id, clone)).collect();
    let mut findings = Vec::new();
    for (id, clone) in by_node {
        let found = format!(
            "a copy of it runs at {} with the peer address {}, and is refused",
            clone.source_address, clone.peer_address
        );
        let advice = format!(
            "Stop the copy, which has all secrets of the cluster. Do not remove node {id}: that would remove the original."
        );
        findings.push(Finding::new(
            Severity::Warning,
            "clones",
            &format!("node {id}"),
            found,
            advice,
        ));
    }
    findings
}

/// The only finding at a copy. All other advice would be about the cluster of its original.
pub(super) fn own_clone_finding(original: &Original) -> Finding {
    let about = format!("node {}", original.id);
    Finding::new(
        Severity::Failure,
        "node",
        &about,
        original.fact(),
        format!("{}.", original.advice()),
    )
}
