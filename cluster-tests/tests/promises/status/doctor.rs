//! `portcullis doctor`.

use std::process::Output;

use anyhow::{Context as _, Result, bail};
use cluster_tests::calls::{create_authenticator, create_operator, set_algorithm};
use cluster_tests::ports::PortBlock;
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use portcullis::wire::pb::v1;
use serde_json::{Value, json};

use crate::command_line::cli;
use crate::command_line::cli::{ask, run};

const DOCTOR: [&str; 3] = ["--output", "json", "doctor"];

/// Runs `doctor` until its findings match. Returns them with the exit code.
async fn findings(
    cluster: &Cluster,
    node: u64,
    what: &str,
    condition: impl Fn(&[Value]) -> bool,
) -> Result<(Vec<Value>, Option<i32>)> {
    wait_for(what, async || {
        let output = ask(cluster, node, &DOCTOR, "").await?;
        let findings = listed(&output)?;
        Ok(condition(&findings).then_some((findings, output.status.code())))
    })
    .await
}

fn listed(output: &Output) -> Result<Vec<Value>> {
    let mut report = cli::json(output)?;
    match report.get_mut("findings").map(Value::take) {
        Some(Value::Array(findings)) => Ok(findings),
        other => bail!("no findings: {other:?}"),
    }
}

/// Findings with this state, as `check: about`.
fn with_state(findings: &[Value], state: &str) -> Vec<String> {
    let text = |finding: &Value, name: &str| finding[name].as_str().unwrap_or_default().to_owned();
    let matching = findings.iter().filter(|finding| finding["state"] == state);
    matching
        .map(|finding| format!("{}: {}", text(finding, "check"), text(finding, "about")))
        .collect()
}

/// Message of one finding.
fn message_of<'a>(findings: &'a [Value], check: &str, about: &str) -> Result<&'a str> {
    let finding = findings
        .iter()
        .find(|finding| finding["check"] == check && finding["about"] == about);
    let message = finding.and_then(|finding| finding["found"].as_str());
    message.with_context(|| format!("no finding `{check}` of `{about}`"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_finds_failed_nodes_backends_and_risky_settings_but_nothing_in_a_healthy_cluster() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 3)
        .set("audit", "on_failure", "drop")
        .start()
        .await?;
    doctor_finds_nothing_in_a_healthy_cluster(&cluster).await?;
    doctor_names_failed_nodes_backends_and_risky_settings_with_advice(&mut cluster).await?;
    cluster.passed()
}

async fn doctor_finds_nothing_in_a_healthy_cluster(cluster: &Cluster) -> Result<()> {
    set_algorithm(&cluster.client(1).await?, json!({"name": "argon2id"})).await?;
    cluster.agree().await?;
    let (findings, code) = findings(cluster, 1, "no findings", |findings| {
        findings.iter().all(|finding| finding["state"] == "ok")
    })
    .await?;
    assert_eq!(code, Some(0));
    assert_eq!(
        message_of(&findings, "security", "node 2")?,
        "weakened by `audit.on_failure`"
    );
    for check in [
        "endpoint", "tls", "key", "address", "quorum", "leader", "version", "state", "node", "lag", "clock", "disk",
        "http", "chains", "backend",
    ] {
        assert!(
            findings.iter().any(|finding| finding["check"] == check),
            "the check {check} is missing"
        );
    }
    assert!(message_of(&findings, "key", "the API key")?.contains("admin"));
    assert!(message_of(&findings, "quorum", "the cluster")?.contains("1 may be lost"));
    let shown = ask(cluster, 1, &["doctor"], "").await?;
    assert_eq!(shown.status.code(), Some(0));
    let shown = String::from_utf8_lossy(&shown.stdout);
    assert!(shown.trim_end().ends_with("all is well"), "{shown}");
    Ok(())
}

async fn doctor_names_failed_nodes_backends_and_risky_settings_with_advice(cluster: &mut Cluster) -> Result<()> {
    let mut ports = PortBlock::reserve()?;
    let client = cluster.client(1).await?;
    let authenticator = json!({
        "mechanism": "password_based",
        "backend": "postgresql",
        "settings": {
            "server": ports.take()?.to_string(),
            "database": "users",
            "username": "portcullis",
            "query": "SELECT password_hash FROM users WHERE username = ${username}",
            "password_hash_algorithm": {"name": "md5"},
            "ssl": {"enable": true, "verify": "verify_none"},
        },
    });
    create_authenticator(&client, authenticator).await?;
    let authenticator = json!({
        "chain": "tcp:open",
        "mechanism": "cinfo",
        "enabled": false,
        "settings": {"checks": [{"is_match": "true", "result": "deny"}]},
    });
    create_authenticator(&client, authenticator).await?;
    let stopped = cluster.follower().await?;
    let queried = if stopped == 1 { 2 } else { 1 };
    let address = cluster.node(stopped)?.api;
    cluster.node_mut(stopped)?.kill().await?;
    let expected = |state: &str| {
        let mut expected = match state {
            "fail" => vec![
                format!("address: node {stopped} at {address}"),
                format!("node: node {stopped}"),
            ],
            _ => vec![
                "quorum: the cluster".to_owned(),
                "chains: the cluster".to_owned(),
                "settings: password_based:postgresql".to_owned(),
                "settings: password_based:postgresql".to_owned(),
            ],
        };
        let others = (1..=3).filter(|node| *node != stopped && state == "fail");
        expected.extend(others.map(|node| format!("backend: password_based:postgresql on node {node}")));
        expected
    };
    let (findings, code) = findings(cluster, queried, "all expected findings", |findings| {
        ["fail", "warn"]
            .into_iter()
            .all(|state| with_state(findings, state) == expected(state))
    })
    .await?;
    assert_eq!(code, Some(1));
    let is_problem = |finding: &&Value| finding["state"] != "ok";
    for finding in findings.iter().filter(is_problem) {
        let advice = finding["advice"].as_str().unwrap_or_default();
        assert!(!advice.is_empty(), "no advice: {finding}");
    }
    let backend = format!("password_based:postgresql on node {queried}");
    let text = message_of(&findings, "backend", &backend)?;
    assert!(text.contains("refused"), "{text}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_explains_connection_and_key_problems() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let endpoint = format!("http://{}", cluster.node(1)?.api);
    let client = cluster.client(1).await?;
    let mut key_of = Vec::new();
    for role in [v1::Role::Client, v1::Role::Viewer, v1::Role::Editor] {
        key_of.push(create_operator(&client, role.as_str_name(), role).await?.api_key);
    }
    let doctor = async |endpoint: &str, key: &str| {
        let arguments = [&["--endpoint", endpoint], &DOCTOR[..]].concat();
        let output = run(&arguments, &[("PORTCULLIS_API_KEY", key)], "").await?;
        anyhow::Ok((listed(&output)?, output.status.code()))
    };
    for (key, state, word) in [
        (key_of[0].as_str(), "fail", "client"),
        (key_of[1].as_str(), "ok", "viewer"),
        (key_of[2].as_str(), "ok", "editor"),
        ("", "fail", "none is given"),
        ("pck_wrong_key", "fail", "not valid"),
    ] {
        let (findings, _) = doctor(&endpoint, key).await?;
        let is_of_key = |finding: &&Value| finding["check"] == "key";
        let finding = findings
            .iter()
            .find(is_of_key)
            .context("the check of the key is missing")?;
        assert_eq!(finding["state"], state, "{finding}");
        let text = finding["found"].as_str().unwrap_or_default();
        assert!(text.contains(word), "{text}");
        // A viewer sees the other findings.
        let has_other_findings = findings.iter().any(|finding| finding["check"] == "quorum");
        assert_eq!(has_other_findings, state == "ok", "{key}");
    }
    let mut ports = PortBlock::reserve()?;
    let unused_endpoint = format!("http://{}", ports.take()?);
    let (findings, code) = doctor(&unused_endpoint, "").await?;
    assert_eq!(
        (with_state(&findings, "fail"), code),
        (vec![format!("endpoint: {unused_endpoint}")], Some(1))
    );
    cluster.passed()
}
