//! Asks every interface of a cluster what it says about the nodes.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::ensure_account;
use cluster_tests::servers::Prometheus;
use cluster_tests::{Cluster, wait_for};
use futures_util::future::try_join_all;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::finding::Severity;
use portcullis::wire::pb::v1::node_verdict::State;
use regex::Regex;
use serde_json::Value;

use crate::command_line::shell::Shell;
use crate::faults::partition::is_serving;

/// The alerts about quorum and nodes. One that is pending has its condition fulfilled.
const ALERTS: &str = "ALERTS{alertname=~'Portcullis(QuorumLost|QuorumAtRisk|NodeDown|NodeNotReady|StaleAnswers)'}";

/// What an interface says about one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    Serves,
    AnswersFromOldData,
    Refuses,
    /// One of the two above.
    Fails,
    Unknown,
}

/// What one interface says.
#[derive(Debug, Default)]
pub(super) struct Statement {
    pub interface: &'static str,
    /// The node that was asked; `None` for the alerts.
    pub at: Option<u64>,
    /// Whether it finds nothing wrong in the cluster; `None` if it speaks only of its own node.
    pub is_content: Option<bool>,
    pub claims: BTreeMap<u64, Claim>,
    pub says_one_may_be_lost: bool,
    pub says_no_node_takes_writes: bool,
    /// The text for a failed test.
    pub details: String,
}

pub(super) struct Interfaces {
    pub prometheus: Prometheus,
    browser: WebClient,
    node_in_strip: Regex,
}

impl Interfaces {
    pub(super) async fn of(cluster: &Cluster) -> Result<Self> {
        let prometheus = Prometheus::watch(cluster).await?;
        ensure_account(&cluster.client(1).await?, "vera", v1::Role::Viewer, PASSWORD).await?;
        let browser = WebClient::new(format!("http://{}", cluster.node(1)?.http))?;
        let browser = wait_for("a session", async || {
            Ok(Some(browser.clone().sign_in("vera", PASSWORD).await?))
        })
        .await?;
        let node_in_strip = r#"class="pill (\w+)"><span[^>]*>[^<]*</span> n(\d+)</span> <span class="muted">([^<]*)"#;
        Ok(Self {
            prometheus,
            browser,
            node_in_strip: Regex::new(node_in_strip)?,
        })
    }

    /// Asks the alerts, and each interface of these nodes.
    pub(super) async fn ask(&self, cluster: &Cluster, nodes: &[u64]) -> Result<Vec<Statement>> {
        let mut statements = vec![self.alerts(cluster).await?];
        let of_nodes = try_join_all(nodes.iter().map(|id| self.ask_node(cluster, *id))).await?;
        statements.extend(of_nodes.into_iter().flatten());
        Ok(statements)
    }

    async fn ask_node(&self, cluster: &Cluster, id: u64) -> Result<[Statement; 7]> {
        let shell = Shell::new(cluster, id)?;
        let mut statements = [
            grpc_health(cluster, id).await?,
            self.http_health(cluster, id).await?,
            self.overview(cluster, id).await?,
            cluster_status(cluster, id).await?,
            status(&shell).await?,
            doctor(&shell).await?,
            status_with_wait(&shell).await?,
        ];
        for statement in &mut statements {
            statement.at = Some(id);
        }
        Ok(statements)
    }

    async fn alerts(&self, cluster: &Cluster) -> Result<Statement> {
        let response = self.prometheus.ask("query", ALERTS).await?;
        let alerts = response["data"]["result"].as_array().context("no result")?;
        let has = |name: &str| alerts.iter().any(|alert| alert["metric"]["alertname"] == name);
        let mut claims: BTreeMap<_, _> = cluster.ids().into_iter().map(|id| (id, Claim::Serves)).collect();
        for labels in alerts.iter().map(|alert| &alert["metric"]) {
            if let Some(node) = labels["instance"].as_str() {
                let is_stale = labels["alertname"] == "PortcullisStaleAnswers";
                claims.insert(
                    node.parse()?,
                    if is_stale {
                        Claim::AnswersFromOldData
                    } else {
                        Claim::Refuses
                    },
                );
            }
        }
        Ok(Statement {
            interface: "the alerts",
            is_content: Some(alerts.is_empty()),
            claims,
            says_one_may_be_lost: !has("PortcullisQuorumAtRisk") && !has("PortcullisQuorumLost"),
            says_no_node_takes_writes: has("PortcullisQuorumLost"),
            details: response["data"]["result"].to_string(),
            ..Statement::default()
        })
    }

    fn browser_at(&self, cluster: &Cluster, id: u64) -> Result<WebClient> {
        Ok(self.browser.at_node(format!("http://{}", cluster.node(id)?.http)))
    }

    async fn http_health(&self, cluster: &Cluster, id: u64) -> Result<Statement> {
        let response = self.browser_at(cluster, id)?.get("/readyz?quorum").await?;
        Ok(Statement {
            details: response.body,
            ..health_check("/readyz?quorum", id, response.status == 200)
        })
    }

    async fn overview(&self, cluster: &Cluster, id: u64) -> Result<Statement> {
        let page = self.browser_at(cluster, id)?.get("/").await?.body;
        let element = |start: &str, end: &str| {
            let (_, rest) = page.split_once(start).unwrap_or_default();
            rest.split(end).next().unwrap_or_default()
        };
        let headline = element(r#"<p id="headline""#, "</p>");
        let strip = element(r#"<ul id="nodes""#, "</ul>");
        let mut claims = BTreeMap::new();
        for (_, [tone, node, text]) in self.node_in_strip.captures_iter(strip).map(|found| found.extract()) {
            let claim = match text {
                _ if tone == "ok" => Claim::Serves,
                "unknown" => Claim::Unknown,
                "old data" => Claim::AnswersFromOldData,
                "is cut off" => Claim::Fails,
                _ => Claim::Refuses,
            };
            claims.insert(node.parse()?, claim);
        }
        anyhow::ensure!(
            strip.is_empty() || claims.len() == cluster.ids().len(),
            "unreadable: {strip}"
        );
        Ok(Statement {
            interface: "Overview",
            is_content: Some(headline.contains("pill ok")),
            claims,
            says_one_may_be_lost: strip.contains("can lose") && !strip.contains("can lose no"),
            details: format!("{headline} {strip}"),
            ..Statement::default()
        })
    }
}

fn health_check(interface: &'static str, id: u64, passes: bool) -> Statement {
    Statement {
        interface,
        claims: [(id, if passes { Claim::Serves } else { Claim::Fails })].into(),
        ..Statement::default()
    }
}

async fn grpc_health(cluster: &Cluster, id: u64) -> Result<Statement> {
    let passes = is_serving(cluster, id, "portcullis.quorum").await?;
    Ok(health_check("portcullis.quorum", id, passes))
}

async fn cluster_status(cluster: &Cluster, id: u64) -> Result<Statement> {
    let mut nodes = cluster.client(id).await?.nodes();
    let status = nodes
        .get_cluster_status(v1::GetClusterStatusRequest {})
        .await?
        .into_inner();
    let members = status.members.unwrap_or_default();
    let claim = |node: &v1::Node| match node.verdict().state() {
        State::Serving => Claim::Serves,
        State::Stale => Claim::AnswersFromOldData,
        State::NotServing => Claim::Refuses,
        State::Unknown | State::Unspecified => Claim::Unknown,
    };
    let mut failures = status.findings;
    failures.retain(|finding| finding.severity() == Severity::Failure);
    Ok(Statement {
        interface: "GetClusterStatus",
        is_content: Some(failures.is_empty()),
        claims: members.nodes.iter().map(|node| (node.id, claim(node))).collect(),
        says_one_may_be_lost: members.spare_voters() > 0,
        details: format!("{failures:?}"),
        ..Statement::default()
    })
}

async fn status(shell: &Shell) -> Result<Statement> {
    let output = shell.run("status").await?;
    let table = String::from_utf8(output.stdout)?;
    let mut claims = BTreeMap::new();
    for line in table.lines() {
        let words: Vec<_> = line.split_whitespace().collect();
        if let [node, _api, _role, ready, ..] = words[..]
            && let Ok(node) = node.parse()
        {
            let claim = match ready {
                "yes" => Claim::Serves,
                "stale" => Claim::AnswersFromOldData,
                "unknown" => Claim::Unknown,
                _ => Claim::Refuses,
            };
            claims.insert(node, claim);
        }
    }
    let details = [table, String::from_utf8(output.stderr)?].concat();
    anyhow::ensure!(!claims.is_empty(), "`status` has printed no table: {details}");
    Ok(Statement {
        interface: "status",
        is_content: Some(output.status.success()),
        claims,
        details,
        ..Statement::default()
    })
}

/// The upgrade stops the next node when this command succeeds. It waits for new reports, so its failure blames no node.
async fn status_with_wait(shell: &Shell) -> Result<Statement> {
    let has_succeeded = shell.run("status --wait 2s").await?.status.success();
    Ok(Statement {
        interface: "status --wait",
        is_content: has_succeeded.then_some(true),
        says_one_may_be_lost: has_succeeded,
        ..Statement::default()
    })
}

async fn doctor(shell: &Shell) -> Result<Statement> {
    let output = shell.json("doctor").await?;
    let findings = output["findings"].as_array().context("no findings")?;
    let text = |finding: &Value, field: &str| finding[field].as_str().unwrap_or_default().to_owned();
    let says = |part: &str| findings.iter().any(|finding| text(finding, "found").contains(part));
    let mut claims = BTreeMap::new();
    for finding in findings.iter().filter(|finding| finding["check"] == "node") {
        let found = text(finding, "found");
        let claim = if finding["state"] == "ok" {
            Claim::Serves
        } else if found.contains("old data") {
            Claim::AnswersFromOldData
        } else if found.contains("unknown from here") || found.contains("may be healthy") {
            Claim::Unknown
        } else {
            Claim::Refuses
        };
        claims.insert(text(finding, "about").trim_start_matches("node ").parse()?, claim);
    }
    let failures: Vec<_> = findings.iter().filter(|finding| finding["state"] == "fail").collect();
    Ok(Statement {
        interface: "doctor",
        is_content: Some(failures.is_empty()),
        claims,
        says_one_may_be_lost: says(" may be lost") && !says("none may be lost"),
        says_no_node_takes_writes: says("nothing can be changed"),
        details: serde_json::to_string(&failures)?,
        ..Statement::default()
    })
}
