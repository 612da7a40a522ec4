//! Health checks of the cluster as a whole and of each node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_client::pb::v1::node_verdict::State;
use portcullis_cluster::{NodeReport, NodeStatus};
use portcullis_model::fields::rough_duration;

use super::resources::{check_disk, check_files, check_memory, check_syncs};
use super::tasks::check_tasks;
use crate::admin::nodes::members::NodeList;
use crate::admin::receipts::nodes::CLOCK_WARNING;

/// What cluster-wide findings are about.
pub(crate) const CLUSTER: &str = "the cluster";

/// Log entries that a node may be behind the leader.
const MAX_LAG: u64 = 1000;
/// A SCRAM exchange cannot move between two nodes whose clocks differ by more than this.
const CLOCK_FAILURE: Duration = Duration::from_secs(5);

/// Checks whether the nodes agree on version and replicated state.
pub(crate) fn check_agreement(nodes: &[NodeStatus]) -> [Finding; 2] {
    let reports: Vec<_> = nodes.iter().filter_map(NodeStatus::recent_report).collect();
    [check_versions(&reports), check_state(&reports)]
}

/// Reports a change of the voters that is half done, and initial nodes that are no members.
pub(crate) fn check_members(voter_groups: &[BTreeSet<u64>], nodes: &[NodeStatus]) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let [old, new] = voter_groups {
        let old = node_list(&Vec::from_iter(old.iter().copied()));
        let new = node_list(&Vec::from_iter(new.iter().copied()));
        let found = format!("the voters are changing from {old} to {new}; both groups need a majority");
        let advice = "Start the silent nodes. The leader then completes the change.";
        findings.push(Finding::new(Severity::Warning, "members", CLUSTER, found, advice));
    }
    let reports = || nodes.iter().filter(|node| node.answered).flat_map(|node| &node.report);
    let foreign: BTreeSet<_> = reports().flat_map(|report| &report.foreign_nodes).collect();
    let absent: BTreeSet<_> = reports().flat_map(|report| &report.absent_nodes).collect();
    for address in foreign.union(&absent) {
        let about = format!("initial node {address}");
        if foreign.contains(address) {
            let found = "belongs to another cluster, which answers logins with other data";
            let advice = "Decide which cluster to keep. Stop all nodes of the other one, and start them with empty data folders.";
            findings.push(Finding::new(Severity::Failure, "members", &about, found, advice));
        } else {
            let found = "is not a member";
            let advice = "Start it with an empty data folder, or remove it from `cluster.initial_nodes`.";
            findings.push(Finding::new(Severity::Warning, "members", &about, found, advice));
        }
    }
    findings
}

fn check_versions(reports: &[&NodeReport]) -> Finding {
    let mut nodes: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for report in reports {
        nodes.entry(&report.version).or_default().push(report.id);
    }
    let versions = nodes
        .iter()
        .map(|(version, ids)| format!("{version} on {}", node_list(ids)));
    let found = versions.collect::<Vec<_>>().join(", ");
    if nodes.len() > 1 {
        let advice = "Upgrade all nodes to the same version.";
        return Finding::new(Severity::Warning, "version", CLUSTER, found, advice);
    }
    Finding::ok("version", CLUSTER, found)
}

/// Nodes that have applied the same entries must have the same state.
fn check_state(reports: &[&NodeReport]) -> Finding {
    let mut by_index: BTreeMap<u64, Vec<&NodeReport>> = BTreeMap::new();
    for report in reports {
        by_index.entry(report.applied_index).or_default().push(report);
    }
    let differ = |nodes: &[&NodeReport]| {
        let first = nodes.first().map(|report| report.state_hash);
        nodes.iter().any(|report| Some(report.state_hash) != first)
    };
    if let Some((index, nodes)) = by_index.iter().find(|(_, nodes)| differ(nodes)) {
        let ids: Vec<_> = nodes.iter().map(|report| report.id).collect();
        let found = format!("the state of {} differs at revision {index}", node_list(&ids));
        let advice = "Take a backup. Remove the node that differs from the majority, empty its data folder except `secrets`, and add it again.";
        return Finding::new(Severity::Failure, "state", CLUSTER, found, advice);
    }
    let found = if by_index.values().any(|nodes| nodes.len() > 1) {
        "nodes at the same revision have the same state"
    } else {
        "not compared: no two nodes are at the same revision"
    };
    Finding::ok("state", CLUSTER, found)
}

/// Checks one node. Past `max_staleness` a node refuses logins.
pub fn check_node(node: &NodeStatus, list: &NodeList, max_staleness: Duration) -> Vec<Finding> {
    let about = &format!("node {}", node.id);
    let Some(report) = node.recent_report() else {
        let advice = advice_for_silence(node, list, max_staleness);
        return vec![Finding::new(
            Severity::Failure,
            "node",
            about,
            node.verdict().to_string(),
            advice,
        )];
    };
    if !report.journal_error.is_empty() {
        let found = format!("confirms no write, because {}", report.journal_error);
        let advice = "If it was moved, move aside what is at its path now, and move it back. If other nodes take writes, replace this \
                      one. Otherwise do not stop it, because only its memory has the data: save \
                      `portcullis cluster export-root-key` and `portcullis cluster backup`, and restore that backup.";
        return vec![Finding::new(Severity::Failure, "node", about, found, advice)];
    }
    if report.snapshot_transfer.is_some() && !report.ready {
        let advice = "Wait. The transfer goes on after a break.";
        return vec![Finding::new(
            Severity::Failure,
            "node",
            about,
            node.verdict().to_string(),
            advice,
        )];
    }
    let mut findings = Vec::from_iter(check_verdict(node, report, about));
    findings.extend([
        check_lag(report, about, list.leader_log_index),
        check_clock(node.clock_offset_ms, report.clock_correction_ms, about),
        check_disk(report, about),
    ]);
    findings.extend(check_syncs(report, about));
    findings.extend(check_memory(report, about));
    // A node that is not ready names the next two problems in its reason.
    if report.ready && !report.membership_error.is_empty() {
        let advice = "The node tries again by itself. If this lasts, follow the reason.";
        findings.push(Finding::new(
            Severity::Warning,
            "members",
            about,
            &report.membership_error,
            advice,
        ));
    }
    if report.ready && !report.foreign_join_address.is_empty() {
        let found = format!(
            "its join address {} belongs to another cluster",
            report.foreign_join_address
        );
        let advice = "Start it without `cluster.join` or `--join`. Until then it answers no logins without a quorum.";
        findings.push(Finding::new(Severity::Warning, "members", about, found, advice));
    }
    if !report.missing_secrets.is_empty() {
        let found = format!("cannot read `{}`", report.missing_secrets.join("`, `"));
        let advice = "Put each file into `secrets` in its data folder, or into its `backends.secrets_dir`. A variable needs a restart.";
        findings.push(Finding::new(Severity::Warning, "secrets", about, found, advice));
    }
    if !report.snapshot_error.is_empty() {
        let found = format!("the last snapshot failed: {}", report.snapshot_error);
        let advice = "Check its disk. The node tries again; until then its log grows.";
        findings.push(Finding::new(Severity::Failure, "snapshot", about, found, advice));
    }
    if !report.database_error.is_empty() {
        let found = format!("cannot write its folder `state`: {}", report.database_error);
        let advice = "Check its disk, and restart the node. Until then it works from memory, and its log grows.";
        findings.push(Finding::new(Severity::Failure, "store", about, found, advice));
    }
    if !report.root_key_error.is_empty() {
        let advice = "Put the key back before the node restarts, or run `portcullis cluster rotate-root-key`.";
        findings.push(Finding::new(
            Severity::Failure,
            "security",
            about,
            &report.root_key_error,
            advice,
        ));
    }
    if let Some(audit) = report.audit.as_ref().filter(|audit| !audit.error.is_empty()) {
        let found = format!(
            "cannot write audit events ({} wait, {} are lost): {}",
            audit.waiting, audit.lost, audit.error
        );
        findings.push(Finding::new(
            Severity::Failure,
            "audit",
            about,
            found,
            "Check the folder `audit` and its disk.",
        ));
    }
    findings.extend(check_tasks(report, about));
    findings.extend([check_files(report, about), check_monitoring(report, about)]);
    findings
}

fn advice_for_silence(node: &NodeStatus, list: &NodeList, max_staleness: Duration) -> String {
    let api = &node.member.api_address;
    if let Some(witness) = list.witness_of(node) {
        return format!("It runs, because node {witness} reaches it. Ask it at {api}.");
    }
    if list.is_cut_off {
        return format!("It may be healthy. Ask it at {api}.");
    }
    format!(
        "If it is stopped, start it. If it runs, it can admit clients from old data for up to {}: check the network to its peer port, {}.",
        rough_duration(max_staleness),
        node.member.peer_address
    )
}

/// Returns `None` if only the copy of a site keeps the node from serving, because the copy has its own finding.
fn check_verdict(node: &NodeStatus, report: &NodeReport, about: &str) -> Option<Finding> {
    let verdict = node.verdict();
    let advice = match verdict.state() {
        State::Serving => {
            let role = report.role().as_str_name().to_lowercase();
            return Some(Finding::ok("node", about, format!("ready, {role}")));
        }
        State::NotServing if report.ready => return None,
        State::Stale => {
            "It can admit a user that was disabled meanwhile. If this lasts, check its calls to and from the leader."
        }
        _ => "Wait if it has just started. Otherwise follow the reason.",
    };
    Some(Finding::new(
        Severity::Failure,
        "node",
        about,
        verdict.to_string(),
        advice,
    ))
}

/// The verdict says whether the data is too old.
fn check_lag(report: &NodeReport, about: &str, leader_log_index: u64) -> Finding {
    let lag = leader_log_index.saturating_sub(report.applied_index);
    let found = match report.staleness_ms.map(Duration::from_millis) {
        Some(staleness) => format!("{lag} entries behind the leader, data at most {staleness:?} old"),
        None => format!("{lag} entries behind the leader, data of unknown age"),
    };
    if lag <= MAX_LAG {
        return Finding::ok("lag", about, found);
    }
    let advice = "It may be catching up. If this lasts, check its disk and CPU.";
    Finding::new(Severity::Warning, "lag", about, found, advice)
}

fn check_clock(offset_ms: Option<i64>, correction_ms: i64, about: &str) -> Finding {
    if correction_ms != 0 {
        let difference = rough_duration(Duration::from_millis(correction_ms.unsigned_abs()));
        let direction = if correction_ms > 0 { "behind" } else { "ahead of" };
        let found = format!("{difference} {direction} the clocks of most voters, so it uses their time");
        return Finding::new(
            Severity::Failure,
            "clock",
            about,
            found,
            "Synchronise its clock with NTP.",
        );
    }
    let Some(offset_ms) = offset_ms else {
        return Finding::ok("clock", about, "unknown");
    };
    let difference = Duration::from_millis(offset_ms.unsigned_abs());
    let direction = if offset_ms < 0 { "behind" } else { "ahead of" };
    let found = format!("{difference:?} {direction} the clock of the node that answers");
    if difference <= CLOCK_WARNING {
        return Finding::ok("clock", about, found);
    }
    let severity = if difference > CLOCK_FAILURE {
        Severity::Failure
    } else {
        Severity::Warning
    };
    Finding::new(severity, "clock", about, found, "Synchronise both clocks with NTP.")
}

fn check_monitoring(report: &NodeReport, about: &str) -> Finding {
    if report.http_address.is_empty() {
        let found = "no HTTP port: /metrics, /healthz and /readyz are not served";
        return Finding::new(Severity::Warning, "http", about, found, "Set its `http.listen`.");
    }
    let found = format!("/metrics, /healthz and /readyz at {}", report.http_address);
    Finding::ok("http", about, found)
}

/// `node 1` or `nodes 1, 2`.
pub(crate) fn node_list(ids: &[u64]) -> String {
    let plural = if ids.len() == 1 { "" } else { "s" };
    let ids: Vec<_> = ids.iter().map(u64::to_string).collect();
    format!("node{plural} {}", ids.join(", "))
}

#[cfg(test)]
mod tests {
    use portcullis_client::pb::peer::v1::MemoryUse;
    use portcullis_cluster::NodeRole;

    use super::*;
    use crate::admin::diagnosis::resources::{DISK_FAILURE, DISK_WARNING, MIN_FILES, SLOW_SYNC_MS};

    fn of_a_gibibyte(mib: u64) -> MemoryUse {
        MemoryUse {
            resident_bytes: mib << 20,
            limit_bytes: 1 << 30,
        }
    }

    fn node(id: u64) -> NodeStatus {
        let report = NodeReport {
            id,
            ready: true,
            role: if id == 1 { NodeRole::Leader } else { NodeRole::Follower }.into(),
            term: 3,
            leader: 1,
            applied_index: 40,
            state_hash: 7,
            version: "0.1.0".into(),
            staleness_ms: Some(300),
            disk_bytes: 1 << 20,
            disk_free_bytes: Some(10 << 30),
            http_address: "127.0.0.1:7602".into(),
            max_files: MIN_FILES,
            memory: Some(of_a_gibibyte(760)),
            ..NodeReport::default()
        };
        NodeStatus {
            id,
            member: Default::default(),
            voter: true,
            answered: true,
            report: Some(report),
            authenticators: Vec::new(),
            age: None,
            error: String::new(),
            clock_offset_ms: Some(0),
        }
    }

    /// The checks that did not succeed. Each must say what to do.
    fn problems(findings: Vec<Finding>) -> Vec<(String, Severity)> {
        let problems = findings
            .into_iter()
            .filter(|finding| finding.severity() != Severity::Ok);
        let checked = problems.inspect(|finding| assert!(!finding.advice.is_empty(), "no advice: {finding:?}"));
        checked
            .map(|finding| (finding.check.clone(), finding.severity()))
            .collect()
    }

    fn one(check: &str, severity: Severity) -> Vec<(String, Severity)> {
        vec![(check.to_owned(), severity)]
    }

    fn cluster_problems(changes: [fn(&mut NodeReport); 3]) -> Vec<(String, Severity)> {
        let mut nodes = [node(1), node(2), node(3)];
        for (node, change) in nodes.iter_mut().zip(changes) {
            node.report.as_mut().map(change);
        }
        problems(check_agreement(&nodes).into())
    }

    fn check_alone(node: &NodeStatus, leader_log_index: u64) -> Vec<Finding> {
        let list = NodeList {
            cluster_id: String::new(),
            node: 1,
            is_cut_off: false,
            leader: 1,
            leader_log_index,
            voters: Default::default(),
            nodes: Vec::new(),
        };
        check_node(node, &list, Duration::from_secs(60))
    }

    const SAME: fn(&mut NodeReport) = |_| {};

    #[test]
    fn nodes_that_agree_have_no_problems() {
        assert_eq!(cluster_problems([SAME; 3]), []);
    }

    #[test]
    fn a_change_of_the_voters_is_reported() {
        let groups = [[1, 2].into(), [1, 2, 4].into()];
        assert_eq!(
            problems(check_members(&groups, &[1, 2, 4].map(node))),
            one("members", Severity::Warning)
        );
    }

    #[test]
    fn versions_must_match_and_so_must_states_at_the_same_revision() {
        let newer = cluster_problems([SAME, SAME, |report| report.version = "0.2.0".into()]);
        assert_eq!(newer, one("version", Severity::Warning));
        let different = cluster_problems([SAME, SAME, |report| report.state_hash = 8]);
        assert_eq!(different, one("state", Severity::Failure));
        let behind = cluster_problems([SAME, SAME, |report| (report.state_hash, report.applied_index) = (8, 39)]);
        assert_eq!(behind, []);
    }

    #[test]
    fn each_problem_of_a_node_is_found() {
        use Severity::{Failure, Warning};
        let check = |node: &NodeStatus| problems(check_alone(node, 40));
        assert_eq!(check(&node(2)), []);
        let silent = NodeStatus {
            answered: false,
            ..node(2)
        };
        assert_eq!(check(&silent), one("node", Failure));
        for (offset, severity) in [(-3000, Warning), (6000, Failure)] {
            let wrong = NodeStatus {
                clock_offset_ms: Some(offset),
                ..node(2)
            };
            assert_eq!(check(&wrong), one("clock", severity));
        }
        let rows: [(fn(&mut NodeReport), _, _); 12] = [
            (|report| report.sync_ms = Some(SLOW_SYNC_MS), "disk", Warning),
            (|report| report.memory = Some(of_a_gibibyte(770)), "memory", Warning),
            (|report| report.ready = false, "node", Failure),
            (|report| report.has_quorum = Some(false), "node", Failure),
            (
                |report| report.disk_free_bytes = Some(DISK_WARNING - 1),
                "disk",
                Warning,
            ),
            (
                |report| report.disk_free_bytes = Some(DISK_FAILURE - 1),
                "disk",
                Failure,
            ),
            (|report| report.disk_bytes = 11 << 30, "disk", Failure),
            (|report| report.disk_free_bytes = None, "disk", Warning),
            (|report| report.disk_low = true, "disk", Failure),
            (|report| report.snapshot_error = "no space".into(), "snapshot", Failure),
            (|report| report.max_files = MIN_FILES - 1, "files", Warning),
            (|report| report.http_address.clear(), "http", Warning),
        ];
        for (number, (change, name, severity)) in rows.into_iter().enumerate() {
            let mut node = node(2);
            node.report.as_mut().map(change);
            assert_eq!(check(&node), one(name, severity), "row {number}");
        }
        let behind = problems(check_alone(&node(2), 41 + MAX_LAG));
        assert_eq!(behind, one("lag", Warning));
    }
}
