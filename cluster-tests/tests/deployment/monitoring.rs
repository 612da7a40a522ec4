//! The alert rules and the Grafana dashboard, with a real Prometheus.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::{create_operator, login, message};
use cluster_tests::servers::{Prometheus, find};
use cluster_tests::{Cluster, node_binary, wait_for};
use portcullis::wire::pb::v1::{CreateSiteRequest, PollSiteRequest, Role};
use serde_json::{Value, json};

use crate::ROOT;

/// Only ports with TLS have it.
const MISSING: &str = "portcullis_certificate_expiry_timestamp_seconds";

fn file(name: &str) -> String {
    format!("{ROOT}/deploy/monitoring/{name}")
}

/// The texts at `field` of the items of an array.
fn texts<'a>(json: &'a Value, array: &str, field: &str) -> Vec<&'a str> {
    json.pointer(array)
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .filter_map(|item| item.pointer(field)?.as_str())
        .collect()
}

/// Creates a site, and polls once as if it had a copy and a warning.
async fn call_as_site(cluster: &Cluster) -> Result<()> {
    let mut sites = cluster.client(1).await?.sites();
    let request: CreateSiteRequest = message(json!({"site": {"name": "plant-7"}}))?;
    let token = sites.create(request).await?.into_inner().token;
    let warning = json!({"severity": "WARNING", "check": "disk", "about": "node 1", "found": "little space"});
    let poll: PollSiteRequest = message(json!({"digest": "1", "findings": [warning]}))?;
    cluster
        .client_with_key(1, Some(token))
        .await?
        .sites()
        .poll(poll)
        .await?;
    Ok(())
}

#[test]
fn each_alert_fires_in_one_case_and_not_in_another() -> Result<()> {
    let cases = fs::read_to_string(file("alerts_test.yaml"))?;
    for (_, alert) in fs::read_to_string(file("alerts.yaml"))?
        .lines()
        .filter_map(|line| line.split_once("alert: "))
    {
        ensure!(cases.matches(alert).count() >= 2, "{alert} needs two cases");
    }
    ensure!(
        Command::new(find("promtool", "prometheus")?)
            .args(["test", "rules", &file("alerts_test.yaml")])
            .status()?
            .success()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_query_of_alerts_and_dashboard_returns_data() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let client = cluster.client(1).await?;
    create_operator(&client, "expires", Role::Client).await?;
    call_as_site(&cluster).await?;
    let prometheus = Prometheus::watch(&cluster).await?;
    let ask = async |path: &str, query: &str| prometheus.ask(path, query).await;

    let (dashboard, rules) = (fs::read_to_string(file("dashboard.json"))?, ask("rules", "").await?);
    let dashboard = serde_json::from_str(
        &dashboard
            .replace("$job", "portcullis")
            .replace("$instance", ".*")
            .replace("$__rate_interval", "1m"),
    )?;
    let (panels, alerts) = (
        texts(&dashboard, "/panels", "/targets/0/expr"),
        texts(&rules, "/data/groups/0/rules", "/query"),
    );
    ensure!(panels.len() > 15 && alerts.len() > 10, "{panels:?} {alerts:?}");
    // The query of an alert is empty while all is well, but its selectors are not.
    let selectors = alerts
        .iter()
        .flat_map(|query| query.split([' ', '(', ')', '[']))
        .filter(|word| word.contains("portcullis") && *word != MISSING);
    for query in panels.into_iter().chain(selectors) {
        wait_for(query, async || {
            login(&client, "unknown", "pw").await?;
            Ok(texts(&ask("query", query).await?, "/data/result", "/value/1")
                .iter()
                .any(|value| *value != "NaN")
                .then_some(()))
        })
        .await?;
    }
    wait_for("no alert except for the missing backup and the site", async || {
        for query in &alerts {
            ask("query", query).await.context(query.to_string())?;
        }
        // The disk is that of the test machine.
        let active = ask("query", "ALERTS{alertname!~'PortcullisDiskFull|PortcullisDiskSlow'}").await?;
        let mut names = texts(&active, "/data/result", "/metric/alertname");
        names.sort_unstable();
        ensure!(names == ["PortcullisBackupMissing", "PortcullisSiteWarns"], "{active}");
        Ok(Some(()))
    })
    .await?;
    cluster.passed()
}
