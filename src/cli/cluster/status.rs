//! `portcullis status`: nodes, authenticators and their backends at a glance, with an exit code for scripts.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use clap::Args;
use portcullis_client::Client;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_client::pb::v1::{
    ClusterStatus, Finding, GetClusterStatusRequest, GetSettingsRequest, ListNodesResponse, NamedAuthenticatorStatus,
    Node,
};
use serde::Serialize;
use tokio::time::{Instant, interval, timeout};
use tonic::Code;

use super::nodes::{list_nodes, node_list};
use crate::cli::legacy::read_from_older_node;
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::output::{OutputFormat, exit_code, join, note, print, table, warn};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const NO_CLUSTER: &str = "the cluster is not initialised, or this node has not joined it yet: start all of \
                          `cluster.initial_nodes`; without that setting, run `portcullis cluster init` for a new \
                          cluster, or stop the node and run `portcullis restore` for a backup";

#[derive(Args, Clone, Copy, Debug, Default)]
pub(in crate::cli) struct Absence {
    /// Succeed although learners do not answer
    #[arg(long)]
    allow_absent_learners: bool,
}

impl Absence {
    const fn excuses(self, node: &Node) -> bool {
        self.allow_absent_learners && !node.voter && !node.answered
    }
}

/// Asks for the whole status in one call.
async fn read_status(client: &Client) -> anyhow::Result<ClusterStatus> {
    match client.nodes().get_cluster_status(GetClusterStatusRequest {}).await {
        Err(status) if status.code() == Code::Unimplemented => read_from_older_node(client).await,
        response => Ok(response?.into_inner()),
    }
}

pub(in crate::cli) fn lacks_quorum(status: &ClusterStatus) -> bool {
    let mut findings = status.findings.iter();
    findings.any(|finding| finding.check == "quorum" && finding.severity() == Severity::Failure)
}

/// The JSON output has the fields of the members at its top level.
#[derive(Serialize)]
struct StatusOutput<'a> {
    #[serde(flatten)]
    members: &'a ListNodesResponse,
    authenticators: &'a [NamedAuthenticatorStatus],
}

impl StatusOutput<'_> {
    /// Formats one status for each authenticator.
    fn summary(&self) -> String {
        let rows = self
            .authenticators
            .iter()
            .map(|one| [one.chain.clone(), one.id.clone(), combined_status(one, self.members)]);
        table(["CHAIN", "AUTHENTICATOR", "STATUS"], rows)
    }

    fn table(&self) -> String {
        let nodes = self.members.nodes.iter().map(|node| format!("NODE {}", node.id));
        let headings = ["CHAIN", "AUTHENTICATOR"].map(str::to_owned).into_iter().chain(nodes);
        let rows = self.authenticators.iter().map(|one| {
            let on_nodes = self.members.nodes.iter().map(|node| status_on(node.id, one));
            [one.chain.clone(), one.id.clone()]
                .into_iter()
                .chain(on_nodes)
                .collect::<Vec<_>>()
        });
        table(headings, rows)
    }
}

/// Shows the cluster and names each problem. Succeeds if every node serves and every backend answers.
pub(in crate::cli) async fn run(
    global: &GlobalOptions,
    wait: Option<Duration>,
    absence: Absence,
) -> anyhow::Result<ExitCode> {
    let status = match wait {
        Some(limit) => wait_until_ready(global, limit, absence).await?,
        None => read_status(&global.connect().await?).await?,
    };
    let members = status.members.clone().unwrap_or_default();
    let output = StatusOutput {
        members: &members,
        authenticators: &status.authenticators,
    };
    global.show(&output, |output| node_list(output.members, global.wide))?;
    ensure!(!members.nodes.is_empty(), "{NO_CLUSTER}");

    let findings = status.findings.iter().cloned();
    let is_excused = |finding: &Finding| {
        let mut excused = members.nodes.iter().filter(|node| absence.excuses(node));
        excused.any(|node| finding.about == format!("node {}", node.id))
    };
    let warnings = findings
        .clone()
        .filter(|finding| is_shown_warning(finding) || is_excused(finding));
    let warnings: Vec<_> = warnings.collect();
    let root_key = findings.clone().find(|finding| finding.about == "root key");
    let of_sites: Vec<_> = findings.clone().filter(is_good_site).collect();
    let outages: Vec<_> = findings
        .filter(|finding| is_outage(finding, &members) && !is_excused(finding))
        .collect();

    if global.output == OutputFormat::Table {
        if !status.authenticators.is_empty() {
            let authenticators = if global.wide { output.table() } else { output.summary() };
            print(&format!("\n{authenticators}"))?;
        } else if !lacks_quorum(&status) {
            print("\nThere is no authenticator. See `portcullis authenticator create --help`.")?;
        }
        if let Some(Finding { found, .. }) = root_key {
            print(&format!("\nroot key: {found}"))?;
        }
        for Finding { about, found, .. } in of_sites {
            print(&format!("{about}: {found}"))?;
        }
        let is_in_doubt = warnings
            .iter()
            .any(|finding| ["backend", "centre"].contains(&finding.check.as_str()));
        let backends = if is_in_doubt {
            "no backend is down"
        } else {
            "every backend answers"
        };
        if outages.is_empty() && members.nodes.iter().any(|node| absence.excuses(node)) {
            print(&format!(
                "\nevery node but the absent learners is ready, and {backends}"
            ))?;
        } else if outages.is_empty() {
            print(&format!("\nevery node is ready, and {backends}"))?;
        }
        warn(&status.warnings);
    }
    note_problems(&[outages.as_slice(), warnings.as_slice()].concat());
    Ok(exit_code(wait.is_some() || outages.is_empty()))
}

/// A backend that is down has one finding for each node, so their common advice follows only the last one.
fn note_problems(findings: &[Finding]) {
    let mut findings = findings.iter().peekable();
    while let Some(Finding {
        about, found, advice, ..
    }) = findings.next()
    {
        if findings.peek().is_some_and(|next| next.advice == *advice) {
            note(&format!("{about}: {found}."));
        } else {
            note(format!("{about}: {found}. {advice}").trim_end());
        }
    }
}

/// Returns when the next node can be stopped safely. Repeats every request that needs a quorum, because a quorum can be lost for a moment.
async fn wait_until_ready(global: &GlobalOptions, limit: Duration, absence: Absence) -> anyhow::Result<ClusterStatus> {
    let started = Instant::now();
    let mut ticks = interval(POLL_INTERVAL);
    let check = async || {
        let client = global.connect().await?;
        let waited = started.elapsed();
        require_ready(&list_nodes(&client).await?, waited, absence)?;
        // The first list can lack a new node itself. Only a member with a quorum returns the settings, so the next list is complete.
        client.nodes().get_settings(GetSettingsRequest {}).await?;
        let status = read_status(&client).await?;
        require_ready(&status.members.clone().unwrap_or_default(), started.elapsed(), absence)?;
        require_cluster_and_copy(&status.findings)?;
        anyhow::Ok(status)
    };
    let mut why = "the node does not answer".to_owned();
    let ready = timeout(limit, async {
        loop {
            ticks.tick().await;
            match check().await {
                Ok(ready) => return ready,
                Err(error) => why = crate::cli::terminal::error::describe(&error),
            }
        }
    });
    ready.await.map_err(|_| anyhow!("not ready after {limit:?}: {why}"))
}

/// Fails unless there is a leader, and every member has reported within the time `waited` that it serves, and a voter may stop.
fn require_ready(members: &ListNodesResponse, waited: Duration, absence: Absence) -> anyhow::Result<()> {
    ensure!(
        !members.cut_off,
        "node {} is cut off from the majority",
        members.responding_node
    );
    ensure!(members.leader != 0, "the cluster has no leader");
    for node in members.nodes.iter().filter(|node| !absence.excuses(node)) {
        let verdict = node.verdict();
        ensure!(verdict.is_serving(), "node {} {verdict}", node.id);
        ensure!(!node.joining, "node {} does not vote yet", node.id);
        // An earlier report can be from before a restart.
        ensure!(
            node.age.and_then(|age| Duration::try_from(age).ok()) <= Some(waited),
            "node {} has sent no new report",
            node.id
        );
    }
    // With fewer voters, no stop is ever safe.
    let voters = members.nodes.iter().filter(|node| node.voter).count();
    ensure!(
        voters < 3 || members.spare_voters != Some(0),
        "no voter may stop, because some calls between the voters fail; `portcullis status` names them"
    );
    Ok(())
}

/// Fails at a site that decides no login, and if initial nodes have formed another cluster. They are no members, but clients reach them.
fn require_cluster_and_copy(findings: &[Finding]) -> anyhow::Result<()> {
    for finding in findings {
        ensure!(
            finding.check != "centre" || finding.severity() != Severity::Failure,
            "{}: {}",
            finding.about,
            finding.found
        );
        ensure!(
            finding.check != "members" || finding.severity() != Severity::Failure,
            "{} {}. {}",
            finding.about,
            finding.found,
            finding.advice
        );
    }
    Ok(())
}

/// Whether clients notice a problem now or soon, although the cluster works.
fn is_shown_warning(finding: &Finding) -> bool {
    if finding.check == "clock" {
        return finding.severity() == Severity::Failure;
    }
    // A site that is down is no outage of its centre, and nodes work together with expired certificates.
    if ["sites", "tls"].contains(&finding.check.as_str()) {
        return finding.severity() != Severity::Ok;
    }
    let checks = [
        "keys", "brokers", "backend", "links", "centre", "secrets", "clones", "members",
    ];
    finding.severity() == Severity::Warning && checks.contains(&finding.check.as_str())
}

/// Whether a finding says that the copy of this site, or those of some sites of this centre, are in order.
fn is_good_site(finding: &Finding) -> bool {
    finding.severity() == Severity::Ok && ["centre", "sites"].contains(&finding.check.as_str())
}

/// Whether a node or a backend does not work now. `doctor` also reports what may fail later.
fn is_outage(finding: &Finding, members: &ListNodesResponse) -> bool {
    let refuses_writes = || {
        let mut nodes = members.nodes.iter();
        nodes.any(|node| node.disk_low && finding.about == format!("node {}", node.id))
    };
    finding.severity() == Severity::Failure
        && match finding.check.as_str() {
            "node" | "members" | "snapshot" | "store" | "audit" | "backend" | "centre" => true,
            "disk" => refuses_writes(),
            "quorum" => members.cut_off,
            "leader" => members.leader == 0 && !members.cut_off,
            _ => false,
        }
}

/// The status of an authenticator on all nodes. The text names nodes only if they differ.
fn combined_status(status: &NamedAuthenticatorStatus, members: &ListNodesResponse) -> String {
    let mut nodes_by_status = BTreeMap::<String, Vec<String>>::new();
    for node in &members.nodes {
        let nodes = nodes_by_status.entry(status_on(node.id, status)).or_default();
        nodes.push(node.id.to_string());
    }

    let mut parts = Vec::new();
    for (status, nodes) in &nodes_by_status {
        if nodes_by_status.len() > 1 && !status.is_empty() {
            parts.push(format!("{status} on node {}", nodes.join(", ")));
        } else {
            parts.push(status.clone());
        }
    }
    join("; ", &parts)
}

/// The status of an authenticator on a node.
fn status_on(node: u64, status: &NamedAuthenticatorStatus) -> String {
    let mut nodes = status.status.iter().flat_map(|status| &status.nodes);
    match nodes.find(|status| status.node == node.to_string()) {
        Some(status) if status.answered => status.status().as_str_name().to_ascii_lowercase(),
        Some(_) => "no report".to_owned(),
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(disk_low: bool) -> ListNodesResponse {
        let node = |id| Node {
            id,
            disk_low,
            ..Node::default()
        };
        ListNodesResponse {
            nodes: (1..=3).map(node).collect(),
            ..ListNodesResponse::default()
        }
    }

    #[test]
    fn only_what_does_not_work_now_is_an_outage() {
        let finding = |check: &str, severity: Severity| Finding {
            check: check.to_owned(),
            severity: severity.into(),
            about: "node 2".to_owned(),
            ..Finding::default()
        };
        for check in ["node", "snapshot", "backend"] {
            assert!(
                is_outage(&finding(check, Severity::Failure), &members(false)),
                "{check}"
            );
            assert!(
                !is_outage(&finding(check, Severity::Warning), &members(false)),
                "{check}"
            );
        }
        let disk = finding("disk", Severity::Failure);
        assert!(is_outage(&disk, &members(true)) && !is_outage(&disk, &members(false)));
        assert!(!is_outage(&finding("clock", Severity::Failure), &members(false)));
    }
}
