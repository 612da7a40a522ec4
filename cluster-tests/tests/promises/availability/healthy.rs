//! A healthy cluster raises no false alarm.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::calls::{create_user, import, login, sha256_file};
use cluster_tests::load::Load;
use cluster_tests::{Cluster, Options, TIMEOUT, let_pass, node_binary, wait_for};
use portcullis::wire::pb::v1::import_users_header::Format;

use super::interfaces::{Claim, Interfaces};
use crate::command_line::shell::Shell;

const IMPORTED_USERS: usize = 100_000;
const MIN_ROUNDS: usize = 10;

/// Fails unless each interface finds that all nodes serve.
async fn require_green(cluster: &Cluster, interfaces: &Interfaces) -> Result<()> {
    for statement in interfaces.ask(cluster, &cluster.ids()).await? {
        let all_serve = statement.claims.values().all(|claim| *claim == Claim::Serves);
        ensure!(all_serve && statement.is_content != Some(false), "{statement:#?}");
    }
    Ok(())
}

async fn until_green(cluster: &Cluster, interfaces: &Interfaces) -> Result<()> {
    wait_for("a green cluster", async || {
        // Prometheus has no alerts either before it has scraped the nodes.
        let query = "count(portcullis_raft_quorum) == 3 and on() ALERTS{alertname='PortcullisBackupMissing'}";
        let scraped = interfaces.prometheus.ask("query", query).await?;
        ensure!(scraped["data"]["result"].get(0).is_some(), "Prometheus is starting");
        require_green(cluster, interfaces).await.map(Some)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_under_load_stays_green() -> Result<()> {
    let cluster = Options::as_shipped(node_binary!(), 3).start().await?;
    create_user(&cluster.client(1).await?, "ada", "lovelace").await?;
    let interfaces = Interfaces::of(&cluster).await?;
    until_green(&cluster, &interfaces).await?;

    let writes = Load::start(&cluster, 4, Duration::from_millis(20))?;
    let mut logins = tokio::task::JoinSet::new();
    for id in cluster.ids() {
        let client = cluster.client(id).await?;
        logins.spawn(async move {
            while login(&client, "ada", "lovelace").await.is_ok() {
                let_pass(Duration::from_millis(5)).await;
            }
        });
    }
    let hash = "ab".repeat(32);
    let rows: String = (0..IMPORTED_USERS)
        .map(|number| format!("user-{number},{hash},salt\n"))
        .collect();
    let file = format!("user_id,password_hash,salt\n{rows}");
    let importer = cluster.patient_client(cluster.follower().await?).await?;
    let importing = tokio::spawn(async move { import(&importer, sha256_file(Format::Csv), file.into()).await });

    let mut rounds = 0;
    while rounds < MIN_ROUNDS || !importing.is_finished() {
        require_green(&cluster, &interfaces).await?;
        rounds += 1;
    }
    ensure!(importing.await??.bad_rows.is_empty());
    ensure!(logins.try_join_next().is_none(), "a login has failed");
    ensure!(!writes.finish().await?.is_empty());
    cluster.passed()
}

/// An alert fires only if its condition lasts for minutes, so each condition must end with the restart that has caused it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_alert_outlasts_the_restart_of_a_node() -> Result<()> {
    let mut cluster = Options::as_shipped(node_binary!(), 3).start().await?;
    let interfaces = Interfaces::of(&cluster).await?;
    until_green(&cluster, &interfaces).await?;
    let began = std::time::Instant::now();
    for id in cluster.ids() {
        let node = cluster.node_mut(id)?;
        node.terminate()?;
        node.exited(TIMEOUT).await?;
        node.start()?;
        Shell::new(&cluster, id)?.text("status --wait 60s").await?;
        until_green(&cluster, &interfaces).await?;
    }

    let seconds = began.elapsed().as_secs();
    for (labels, is_expected) in [
        ("alertname='PortcullisQuorumAtRisk'", true),
        ("alertname='PortcullisQuorumLost'", false),
        ("alertstate='firing',alertname!='PortcullisDiskFull'", false),
    ] {
        let query = format!("count_over_time(ALERTS{{{labels}}}[{seconds}s])");
        let found = &interfaces.prometheus.ask("query", &query).await?["data"]["result"];
        ensure!(found.get(0).is_some() == is_expected, "{labels}: {found}");
    }
    cluster.passed()
}
