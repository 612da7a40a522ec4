//! Metrics, health checks and the log of denied logins.

use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::{create_user, login};
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use portcullis_server::telemetry::METRICS;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::Command;

use crate::command_line::cli::{ask, run};

/// Returns status line with headers, and body.
async fn get(cluster: &Cluster, id: u64, path: &str) -> Result<(String, String)> {
    let mut stream = TcpStream::connect(cluster.node(id)?.http).await?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    let (head, body) = response
        .split_once("\r\n\r\n")
        .context("the response has no empty line")?;
    Ok((head.to_owned(), body.to_owned()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_are_valid_and_match_the_logins() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    create_user(&client, "ada", "lovelace").await?;
    for (name, password) in [("ada", "lovelace"), ("ada", "wrong"), ("unknown", "x")] {
        login(&client, name, password).await?;
    }
    let (head, body) = get(&cluster, 1, "/metrics").await?;
    ensure!(
        head.starts_with("HTTP/1.1 200") && head.contains("text/plain"),
        "{head}"
    );
    let labels = r#"authenticator="password_based:built_in_database",chain="global""#;
    for line in [
        format!(r#"portcullis_authenticator_results_total{{{labels},result="success"}} 1"#),
        format!(r#"portcullis_authenticator_results_total{{{labels},result="failed"}} 1"#),
        format!(r#"portcullis_authenticator_results_total{{{labels},result="nomatch"}} 1"#),
        format!(r#"portcullis_authenticator_reasons_total{{{labels},reason="BAD_USERNAME_OR_PASSWORD"}} 1"#),
        format!("portcullis_backend_up{{{labels}}} 1"),
        format!(r#"portcullis_authenticator_duration_seconds_count{{{labels}}} 3"#),
        r#"portcullis_decisions_total{decision="allow",reason=""} 1"#.to_owned(),
        r#"portcullis_decisions_total{decision="deny",reason="UNKNOWN_USER"} 1"#.to_owned(),
        "portcullis_decision_duration_seconds_count 3".to_owned(),
        r#"portcullis_task_failures_total{task="compaction"} 0"#.to_owned(),
        "portcullis_ready 1".to_owned(),
        "portcullis_raft_leader 1".to_owned(),
        "portcullis_users 1".to_owned(),
    ] {
        ensure!(
            body.lines().any(|found| sorted(found) == sorted(&line)),
            "no line `{line}` in\n{body}"
        );
    }
    for name in [
        "process_resident_memory_bytes",
        "process_cpu_seconds_total",
        "portcullis_hash_jobs",
    ] {
        ensure!(body.contains(name), "no `{name}` in\n{body}");
    }
    let values = regex::Regex::new(r#"="[^"]*"| [^ ]*$"#)?;
    for sample in body
        .lines()
        .filter(|line| line.contains('{') && !line.contains("_duration_") && !line.contains("_handling_"))
    {
        let series = values.replace_all(sample, "");
        ensure!(
            METRICS.contains(&format!("{series} ")),
            "the description of `{sample}` has other labels"
        );
    }
    let mut promtool = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .context("`promtool` is missing: install the Debian package `prometheus`")?;
    let mut stdin = promtool.stdin.take().context("promtool has no standard input")?;
    stdin.write_all(body.as_bytes()).await?;
    drop(stdin);
    let found = promtool.wait_with_output().await?;
    let output = String::from_utf8_lossy(&[found.stdout, found.stderr].concat()).into_owned();
    ensure!(found.status.success() && output.trim().is_empty(), "{output}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_task_is_logged_counted_shown_by_doctor_and_restarted() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 1).await?;
    cluster.node_mut(1)?.kill().await?;
    let socket = cluster.node(1)?.data_dir().join("control.sock");
    std::fs::remove_file(&socket)?;
    std::fs::create_dir(&socket)?;
    cluster.node_mut(1)?.start()?;
    cluster.wait_for_log(1, "background task failed").await?;
    cluster.ready().await?;
    let doctor = ask(&cluster, 1, &["--output", "json", "doctor"], "").await?;
    let findings = String::from_utf8_lossy(&doctor.stdout);
    ensure!(findings.contains("the task `control-socket` failed"), "{findings}");
    let (_, body) = get(&cluster, 1, "/metrics").await?;
    let failures = |task: &str| {
        let series = format!(r#"portcullis_task_failures_total{{task="{task}"}} "#);
        body.lines()
            .find_map(|line| line.strip_prefix(&series)?.parse::<u64>().ok())
    };
    ensure!(
        failures("control-socket") > Some(0) && failures("compaction") == Some(0),
        "{body}"
    );

    std::fs::remove_dir(&socket)?;
    let config = cluster.node(1)?.config_file().display().to_string();
    wait_for("the control socket", async || {
        let output = run(&["health", "--config", &config], &[], "").await?;
        Ok(output.status.success().then_some(()))
    })
    .await?;
    cluster.passed()
}

/// Sorts the labels of a metric.
fn sorted(line: &str) -> Vec<String> {
    let mut parts: Vec<_> = line.split(['{', '}', ',', ' ']).map(str::to_owned).collect();
    parts.sort();
    parts
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn healthz_answers_at_start_and_readyz_when_logins_work() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 1).prepare().await?;
    cluster.start_all()?;
    wait_for("the node to be healthy", async || {
        let response = get(&cluster, 1, "/healthz").await;
        Ok(response.ok().filter(|(head, _)| head.starts_with("HTTP/1.1 200")))
    })
    .await?;
    let (head, body) = get(&cluster, 1, "/readyz").await?;
    ensure!(
        head.starts_with("HTTP/1.1 503") && body.contains("not initialised"),
        "{head}\n{body}"
    );
    cluster.initialize().await?;
    wait_for("the node to be ready", async || {
        let (head, _) = get(&cluster, 1, "/readyz").await?;
        Ok(head.starts_with("HTTP/1.1 200").then_some(()))
    })
    .await?;
    let (head, _) = get(&cluster, 1, "/nothing").await?;
    ensure!(head.starts_with("HTTP/1.1 404"), "{head}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denied_login_is_one_log_line_with_an_optional_name() -> Result<()> {
    let cluster = Options::new(node_binary!(), 1)
        .set("api", "logged_names", "hashed")
        .set("telemetry", "format", "json")
        .start()
        .await?;
    let client = cluster.client(1).await?;
    login(&client, "a-name-to-hide", "hunter2").await?;
    let line = wait_for("the denial to be logged", async || {
        let log = cluster.node(1)?.log();
        Ok(log
            .lines()
            .find(|line| line.contains("login denied"))
            .map(str::to_owned))
    })
    .await?;
    let line: serde_json::Value = serde_json::from_str(&line)?;
    assert_eq!(line["reason"], "UNKNOWN_USER");
    ensure!(line["username"].as_str().is_some_and(|name| name.len() == 16), "{line}");
    ensure!(
        line["steps"]
            .as_str()
            .is_some_and(|steps| steps.contains("NOT_FOUND UNKNOWN_USER")),
        "{line}"
    );
    let log = cluster.node(1)?.log();
    ensure!(
        !log.contains("a-name-to-hide") && !log.contains("hunter2"),
        "the log contains the name or the password"
    );
    cluster.passed()
}
