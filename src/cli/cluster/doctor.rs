//! `portcullis doctor`: checks how this machine reaches the cluster, and prints the health checks of the cluster, too.

use std::process::ExitCode;
use std::time::Duration;

use futures_util::future::join_all;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_client::pb::v1::{DiagnoseRequest, Finding, GetNodeStatusRequest, ListOperatorsRequest, Node, Role};
use portcullis_client::{Client, Connection};
use portcullis_model::text::printable;
use serde_json::json;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::nodes::list_nodes;
use crate::cli::contexts::TargetCluster;
use crate::cli::hosts::{host, is_loopback};
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::error::describe;
use crate::cli::terminal::hints::is_without_keys;
use crate::cli::terminal::layout::{hanging, screen};
use crate::cli::terminal::output::{Column, OutputFormat, count, exit_code, list, print, print_json};

/// Timeout of each node.
const TIMEOUT: Duration = Duration::from_secs(3);

const COLUMNS: &[Column<Finding>] = &[
    ("STATE", |finding| state(finding).to_owned()),
    ("CHECK", |finding| finding.check.clone()),
    ("ABOUT", |finding| finding.about.clone()),
    ("FOUND", |finding| finding.found.clone()),
    ("ADVICE", |finding| finding.advice.clone()),
];

/// Runs all checks. Fails if one of them found a problem.
pub(in crate::cli) async fn run(global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let mut findings = Vec::new();
    if let Some((client, endpoint)) = check_endpoints(global, global.target()?, &mut findings).await
        && let Err(error) = check_cluster(global, &client, endpoint, &mut findings).await
    {
        let error = describe(&error);
        let found = error.lines().next().unwrap_or_default();
        let advice = "Solve the problems above and try again.";
        findings.push(Finding::new(Severity::Failure, "nodes", "the cluster", found, advice));
    }

    let count_of = |severity| findings.iter().filter(|finding| finding.severity() == severity).count();
    let failures = count_of(Severity::Failure);
    let warnings = count_of(Severity::Warning);
    match global.output {
        OutputFormat::Json => {
            let findings = findings.iter().map(|finding| {
                json!({
                    "state": state(finding),
                    "check": finding.check,
                    "about": finding.about,
                    "found": finding.found,
                    "advice": finding.advice,
                })
            });
            let findings: Vec<_> = findings.collect();
            print_json(&json!({"findings": findings, "warnings": warnings, "failures": failures}))?;
        }
        OutputFormat::Table => {
            let summary = match failures + warnings {
                0 => "all is well".to_owned(),
                _ => format!("failures: {failures}, warnings: {warnings}"),
            };
            let found = match screen().stdout {
                Some(width) => problems(&findings, width),
                None => list(COLUMNS, &findings),
            };
            print(&format!("{found}\n\n{summary}"))?;
        }
    }
    Ok(exit_code(failures + warnings == 0))
}

/// A paragraph for each finding that has advice, and the number of the others.
fn problems(findings: &[Finding], width: usize) -> String {
    let (passed, shown): (Vec<_>, Vec<_>) = findings
        .iter()
        .partition(|finding| finding.severity() == Severity::Ok && finding.advice.is_empty());
    let paragraph = |finding: &&Finding| {
        let state = if finding.severity() == Severity::Ok {
            "note"
        } else {
            state(finding)
        };
        let found = format!("{}: {}", finding.about, finding.found);
        let found = hanging(&format!("{state}  "), &printable(&found), width);
        format!("{found}\n{}\n\n", hanging("      ", &printable(&finding.advice), width))
    };
    let paragraphs: String = shown.iter().map(paragraph).collect();
    format!(
        "{paragraphs}{} passed; --wide lists all.",
        count(passed.len() as u64, "check")
    )
}

fn state(finding: &Finding) -> &'static str {
    match finding.severity() {
        Severity::Ok => "ok",
        Severity::Warning => "warn",
        Severity::Failure | Severity::Unspecified => "fail",
    }
}

struct ReachedNode {
    client: Client,
    id: u64,
    is_serving: bool,
}

/// Why a node did not return its status.
enum ProbeError {
    Refused(Status),
    Unreachable(String),
}

/// Asks one endpoint for the ID of its node. There is no retry, because the check is about the present state.
async fn probe(global: &GlobalOptions, endpoint: &str) -> Result<ReachedNode, ProbeError> {
    let unreachable = |error: anyhow::Error| ProbeError::Unreachable(describe(&error));
    let connection = Connection {
        endpoints: vec![endpoint.to_owned()],
        on_wait: None,
        ..global.connection(TIMEOUT).map_err(unreachable)?
    };
    let client = Client::connect(&connection).await;
    let client = client.map_err(|error| unreachable(error.into()))?;
    match client.nodes().get_node_status(GetNodeStatusRequest { id: 0 }).await {
        Ok(node) => Ok(ReachedNode {
            client,
            id: node.get_ref().id,
            is_serving: node.get_ref().verdict().is_serving(),
        }),
        // These codes come from the client, not from the node.
        Err(status) if matches!(status.code(), Code::Cancelled | Code::DeadlineExceeded) => {
            Err(ProbeError::Unreachable(format!("no response within {TIMEOUT:?}")))
        }
        Err(status) => Err(ProbeError::Refused(status)),
    }
}

/// Checks each `--endpoint` and the API key. Returns the first endpoint that accepts the key, and prefers one with a quorum.
async fn check_endpoints<'a>(
    global: &GlobalOptions,
    target: &'a TargetCluster,
    findings: &mut Vec<Finding>,
) -> Option<(Client, &'a str)> {
    let mut accepted = None;
    let mut with_quorum = None;
    let mut rejected = None;
    let endpoints = &target.context.endpoints;
    let probes = join_all(endpoints.iter().map(|endpoint| probe(global, endpoint))).await;
    for (endpoint, probed) in endpoints.iter().zip(probes) {
        let found = match probed {
            Ok(ReachedNode { client, id, is_serving }) => {
                if is_serving {
                    with_quorum.get_or_insert((client.clone(), endpoint.as_str()));
                }
                accepted.get_or_insert((client, endpoint.as_str()));
                format!("node {id} answers")
            }
            Err(ProbeError::Refused(status))
                if matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied)
                    && !is_without_keys(&status) =>
            {
                rejected.get_or_insert(status);
                "a node answers".to_owned()
            }
            Err(error) => {
                findings.push(failed_endpoint(endpoint, &error));
                continue;
            }
        };
        findings.push(Finding::ok("endpoint", endpoint, found));
        findings.push(check_encryption(endpoint));
    }

    let accepted = with_quorum.or(accepted);
    if let Some((client, _)) = &accepted {
        findings.push(accepted_key(client).await);
    } else if let Some(status) = rejected {
        findings.push(rejected_key(target, &status));
    }
    accepted
}

fn failed_endpoint(endpoint: &str, error: &ProbeError) -> Finding {
    let (found, advice) = match error {
        ProbeError::Refused(status) if status.get_details_error_info().is_none() => (
            status.message(),
            "Use the port of `api.listen` (7600 by default), not that of the dashboard, and check whether it uses http or https.",
        ),
        ProbeError::Refused(status) => (
            status.message(),
            "Wait if the node is starting. Otherwise follow the reason.",
        ),
        ProbeError::Unreachable(error) => (
            error.as_str(),
            "Check that the node runs, that this is its `api.listen` address, and whether it uses http or https.",
        ),
    };
    Finding::new(Severity::Failure, "endpoint", endpoint, found, advice)
}

fn check_encryption(endpoint: &str) -> Finding {
    if endpoint.starts_with("https://") {
        Finding::ok("tls", endpoint, "encrypted, with a trusted certificate")
    } else if is_loopback(&host(endpoint)) {
        Finding::ok("tls", endpoint, "not encrypted, but on this machine")
    } else {
        let found = "not encrypted: passwords and the API key can be read on the network";
        let advice = "Set `api.tls` on each node and use https.";
        Finding::new(Severity::Warning, "tls", endpoint, found, advice)
    }
}

async fn accepted_key(client: &Client) -> Finding {
    // Only an admin may list operators. The refusal names the role of the key.
    let request = ListOperatorsRequest {
        page_size: 1,
        ..ListOperatorsRequest::default()
    };
    let role = match client.operators().list(request).await {
        Ok(_) => Some(Role::Admin),
        Err(status) => caller_role(&status),
    };
    let found = match role {
        Some(Role::Admin) => "valid, role admin",
        Some(Role::Editor) => "valid, role editor: may change users and authenticators",
        Some(Role::Viewer) => "valid, role viewer: may read only",
        _ => "valid; the role is unknown without a quorum",
    };
    Finding::ok("key", "the API key", found)
}

fn rejected_key(target: &TargetCluster, status: &Status) -> Finding {
    let (found, advice) = if target.context.api_key.is_none() {
        (
            "none is given",
            "Set PORTCULLIS_API_KEY to the key of a viewer, editor or admin.",
        )
    } else if caller_role(status) == Some(Role::Client) {
        (
            "valid, role client: may only check logins",
            "Use the key of a viewer, editor or admin.",
        )
    } else if status.code() == Code::PermissionDenied {
        (
            status.message(),
            "These checks cover the whole cluster: use a key without such a limit.",
        )
    } else {
        (
            status.message(),
            "Ask an admin for a new key (`portcullis operator create`).",
        )
    };
    Finding::new(Severity::Failure, "key", "the API key", found, advice)
}

/// Returns the role of the caller, which a refusal for lack of permission names.
fn caller_role(status: &Status) -> Option<Role> {
    let details = status.get_error_details();
    Role::from_str_name(details.error_info()?.metadata.get("role")?)
}

/// Checks that this machine reaches each node, and adds the cluster's own checks.
async fn check_cluster(
    global: &GlobalOptions,
    client: &Client,
    endpoint: &str,
    findings: &mut Vec<Finding>,
) -> anyhow::Result<()> {
    let (scheme, _) = endpoint.split_once("://").unwrap_or_default();
    let members = list_nodes(client).await?.nodes;
    let urls: Vec<_> = members
        .iter()
        .map(|node| format!("{scheme}://{}", node.api_address))
        .collect();
    let probes = join_all(urls.iter().map(|url| probe(global, url))).await;
    let mut diagnosis = client.nodes().diagnose(DiagnoseRequest {}).await?.into_inner().findings;
    for (node, probed) in members.iter().zip(probes) {
        if let Ok(reached) = &probed
            && reached.id == node.id
            && !node.answered
        {
            ask_silent_node(node, &reached.client, &mut diagnosis).await;
        }
        findings.push(check_address(node, probed));
    }
    findings.extend(diagnosis);
    Ok(())
}

/// A node that the others cannot reach still knows the verdict on itself. That verdict replaces `unknown`.
async fn ask_silent_node(node: &Node, client: &Client, findings: &mut Vec<Finding>) {
    let Ok(own) = client.nodes().diagnose(DiagnoseRequest {}).await else {
        return;
    };
    let about = format!("node {}", node.id);
    let is_verdict = |finding: &Finding| finding.check == "node" && finding.about == about;
    findings.retain(|finding| !is_verdict(finding));
    let found = "runs, but its reports do not arrive";
    let advice = format!("Check the network to and from its peer port, {}.", node.peer_address);
    findings.push(Finding::new(Severity::Failure, "links", &about, found, advice));
    findings.extend(own.into_inner().findings.into_iter().filter(is_verdict));
}

fn check_address(node: &Node, probed: Result<ReachedNode, ProbeError>) -> Finding {
    let Node { id, api_address, .. } = node;
    let about = format!("node {id} at {api_address}");
    let (found, advice) = match probed {
        Ok(ReachedNode { id: other, .. }) if other != *id => (
            format!("node {other} answers there"),
            "Set `api.advertise` of both nodes to their own addresses.",
        ),
        Ok(_) => return Finding::ok("address", &about, "answers"),
        Err(ProbeError::Refused(status)) => (status.message().to_owned(), "Check its log."),
        Err(ProbeError::Unreachable(error)) if node.answered => (
            error,
            "Other nodes reach it. Check `api.advertise` and the network between this machine and the node.",
        ),
        Err(ProbeError::Unreachable(error)) => (error, "Check that it runs."),
    };
    Finding::new(Severity::Failure, "address", &about, found, advice)
}

#[cfg(test)]
mod tests {
    use super::{Severity, check_encryption};

    #[test]
    fn an_unencrypted_connection_to_another_machine_is_a_warning() {
        for (endpoint, severity) in [
            ("https://node1:7600", Severity::Ok),
            ("http://127.0.0.1:7600", Severity::Ok),
            ("http://[::1]:7600", Severity::Ok),
            ("http://localhost:7600", Severity::Ok),
            ("http://node1:7600", Severity::Warning),
            ("http://localhost.example.com:7600", Severity::Warning),
            ("http://localhost2:7600", Severity::Warning),
            ("http://127.example.com:7600", Severity::Warning),
            ("http://10.0.0.1:7600", Severity::Warning),
        ] {
            assert_eq!(check_encryption(endpoint).severity(), severity, "{endpoint}");
        }
    }
}
