//! Writes that arrive while the cluster has no leader.

use anyhow::{Result, ensure};
use cluster_tests::calls::create_user;
use cluster_tests::{Cluster, Options, node_binary};
use serde_json::{Value, json};

/// Calls over HTTP, because our own client would repeat a failed call.
async fn call_once(cluster: &Cluster, node: u64, method: &str, body: Value) -> Result<()> {
    let url = format!("http://{}/portcullis.v1.{method}", cluster.node(node)?.http);
    let request = cluster_tests::http::client()?.post(url);
    let response = request.bearer_auth(cluster.api_key()).json(&body).send().await?;
    ensure!(response.status().is_success(), "{method}: {}", response.text().await?);
    Ok(())
}

/// A ban is only written. The other changes read first.
async fn write(cluster: &Cluster, node: u64, name: &str) -> Result<()> {
    let creation = json!({"user": {"userId": name}, "password": {"password": "lovelace"}});
    let update =
        json!({"authenticator": {"id": "password_based:built_in_database", "enabled": true}, "updateMask": "enabled"});
    let ban = json!({"bans": [{"kind": "USERNAME", "value": name}]});
    tokio::try_join!(
        call_once(cluster, node, "Bans/Add", ban),
        call_once(cluster, node, "Users/Create", creation),
        call_once(cluster, node, "Authenticators/Update", update),
    )?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_wait_for_the_successor_of_a_frozen_or_killed_leader() -> Result<()> {
    let options = Options::as_shipped(node_binary!(), 3).set("cluster", "write_timeout_ms", 30_000);
    let mut cluster = options.start().await?;
    create_user(&cluster.client(1).await?, "first", "lovelace").await?;
    cluster.agree().await?;

    let frozen = cluster.leader().await?;
    cluster.node(frozen)?.pause()?;
    write(&cluster, cluster.others(frozen)[0], "ada").await?;
    cluster.node(frozen)?.resume()?;
    cluster.agree().await?;

    let killed = cluster.leader().await?;
    let survivor = cluster.others(killed)[0];
    cluster.node_mut(killed)?.kill().await?;
    write(&cluster, survivor, "grace").await?;
    cluster.wait_for_log(survivor, "its port is closed").await?;
    cluster.passed()
}
