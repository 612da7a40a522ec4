//! `portcullis status`: nodes, authenticators and their backends at a glance, with an exit code for scripts.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use clap::Args;
use portcullis_client::Client;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_client::pb::v1::{
    Authenticator, AuthenticatorStatus, DiagnoseRequest, Finding, GetAuthenticatorStatusRequest, GetSettingsRequest,
    ListNodesResponse, Node,
};
use tokio::time::{Instant, interval, timeout};

use super::authenticators::list_all;
use super::nodes::{list_nodes, node_list};
use super::options::GlobalOptions;
use super::output::{OutputFormat, exit_code, join, note, print, table, warn};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Args, Clone, Copy, Debug, Default)]
pub(super) struct Absence {
    /// Succeed although learners do not answer
    #[arg(long)]
    allow_absent_learners: bool,
}

impl Absence {
    const fn excuses(self, node: &Node) -> bool {
        self.allow_absent_learners && !node.voter && !node.answered
    }
}

struct ClusterOverview {
    client: Client,
    members: ListNodesResponse,
    /// Without `--wait`, the details are read later, so that the members are shown even without a quorum.
    details: Option<StatusDetails>,
}

impl ClusterOverview {
    async fn read(global: &GlobalOptions) -> anyhow::Result<Self> {
        let client = global.connect().await?;
        let members = list_nodes(&client).await?;
        Ok(Self {
            client,
            members,
            details: None,
        })
    }
}

/// The parts of the status that need a quorum.
struct StatusDetails {
    authenticators: Vec<(Authenticator, AuthenticatorStatus)>,
    warnings: Vec<String>,
}

impl StatusDetails {
    async fn read(client: &Client) -> anyhow::Result<Self> {
        let mut authenticators = Vec::new();
        for authenticator in list_all(client, "").await?.authenticators {
            let request = GetAuthenticatorStatusRequest {
                chain: authenticator.chain.clone(),
                id: authenticator.id.clone(),
            };
            let status = client.authenticators().get_status(request).await?.into_inner();
            authenticators.push((authenticator, status));
        }
        let settings = client.nodes().get_settings(GetSettingsRequest {}).await?;
        Ok(Self {
            authenticators,
            warnings: settings.into_inner().warnings,
        })
    }

    /// Formats one status for each authenticator.
    fn summary(&self, members: &ListNodesResponse) -> String {
        let rows = self.authenticators.iter().map(|(authenticator, status)| {
            [
                authenticator.chain.clone(),
                authenticator.id.clone(),
                combined_status(status, members),
            ]
        });
        table(["CHAIN", "AUTHENTICATOR", "STATUS"], rows)
    }

    fn table(&self, members: &ListNodesResponse) -> String {
        let nodes = members.nodes.iter().map(|node| format!("NODE {}", node.id));
        let headings = ["CHAIN", "AUTHENTICATOR"].map(str::to_owned).into_iter().chain(nodes);
        let rows = self.authenticators.iter().map(|(authenticator, status)| {
            let on_nodes = members.nodes.iter().map(|node| status_on(node.id, status));
            let names = [authenticator.chain.clone(), authenticator.id.clone()];
            names.into_iter().chain(on_nodes).collect::<Vec<_>>()
        });
        table(headings, rows)
    }
}

/// Shows the cluster and names each problem. Succeeds if every node is ready and every backend answers.
pub(super) async fn run(global: &GlobalOptions, wait: Option<Duration>, absence: Absence) -> anyhow::Result<ExitCode> {
    let ClusterOverview {
        client,
        members,
        details,
    } = match wait {
        Some(limit) => wait_until_ready(global, limit, absence).await?,
        None => ClusterOverview::read(global).await?,
    };
    global.show(&members, |members| node_list(members, global.wide))?;

    let diagnosis = client.nodes().diagnose(DiagnoseRequest {}).await?;
    let findings = diagnosis.into_inner().findings.into_iter();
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
        let details = match details {
            Some(details) => details,
            None => StatusDetails::read(&client).await?,
        };
        let authenticators = if details.authenticators.is_empty() {
            "There is no authenticator. See `portcullis authenticator create --help`.".to_owned()
        } else if global.wide {
            details.table(&members)
        } else {
            details.summary(&members)
        };
        print(&format!("\n{authenticators}"))?;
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
        warn(&details.warnings);
    }
    for Finding {
        about, found, advice, ..
    } in outages.iter().chain(&warnings)
    {
        note(format!("{about}: {found}. {advice}").trim_end());
    }
    Ok(exit_code(
        wait.is_some() || (outages.is_empty() && !members.nodes.is_empty()),
    ))
}

/// Returns when the next node can be stopped safely. Repeats every request that needs a quorum, because a quorum can be lost for a moment.
async fn wait_until_ready(
    global: &GlobalOptions,
    limit: Duration,
    absence: Absence,
) -> anyhow::Result<ClusterOverview> {
    let started = Instant::now();
    let mut ticks = interval(POLL_INTERVAL);
    let check = async || {
        let client = global.connect().await?;
        ready_members(&client, started, absence).await?;
        let details = StatusDetails::read(&client).await?;
        // The first list can lack a new node itself. Only a member returns the details, so this list is complete.
        let members = ready_members(&client, started, absence).await?;
        require_cluster_and_copy(&client).await?;
        anyhow::Ok(ClusterOverview {
            client,
            members,
            details: Some(details),
        })
    };
    let mut why = "the node does not answer".to_owned();
    let ready = timeout(limit, async {
        loop {
            ticks.tick().await;
            match check().await {
                Ok(ready) => return ready,
                Err(error) => why = super::error::describe(&error),
            }
        }
    });
    ready.await.map_err(|_| anyhow!("not ready after {limit:?}: {why}"))
}

/// Fails unless there is a leader, and every member has reported since `started` that it is ready.
async fn ready_members(client: &Client, started: Instant, absence: Absence) -> anyhow::Result<ListNodesResponse> {
    let waited = started.elapsed();
    let members = list_nodes(client).await?;
    ensure!(members.leader != 0, "the cluster has no leader");
    for node in members.nodes.iter().filter(|node| !absence.excuses(node)) {
        ensure!(node.ready, "node {}: {}", node.id, node.error);
        ensure!(!node.joining, "node {} does not vote yet", node.id);
        // An earlier report can be from before a restart.
        ensure!(
            node.age.and_then(|age| Duration::try_from(age).ok()) <= Some(waited),
            "node {} has sent no new report",
            node.id
        );
    }
    Ok(members)
}

/// Fails at a site that decides no login, and if initial nodes have formed another cluster. They are no members, but clients reach them.
async fn require_cluster_and_copy(client: &Client) -> anyhow::Result<()> {
    for finding in client.nodes().diagnose(DiagnoseRequest {}).await?.into_inner().findings {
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
    // A site that is down is no outage of its centre.
    if finding.check == "sites" {
        return finding.severity() != Severity::Ok;
    }
    let checks = ["keys", "brokers", "backend", "links", "centre"];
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
            "node" | "members" | "snapshot" | "audit" | "backend" | "centre" => true,
            "disk" => refuses_writes(),
            _ => false,
        }
}

/// The status of an authenticator on all nodes. The text names nodes only if they differ.
fn combined_status(status: &AuthenticatorStatus, members: &ListNodesResponse) -> String {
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
fn status_on(node: u64, status: &AuthenticatorStatus) -> String {
    match status.nodes.iter().find(|status| status.node == node.to_string()) {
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
