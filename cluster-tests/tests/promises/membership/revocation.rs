//! Revoked secrets and the tokens of deleted keys admit no node.

use std::fs;

use anyhow::Result;
use cluster_tests::calls::{join_token, list_nodes};
use cluster_tests::{Cluster, node_binary, wait_for};

use super::join::{prepare_node, start_with_token};
use crate::command_line::cli::{ask, succeed};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_the_shared_secret_revokes_it_but_not_for_an_unknown_id() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    prepare_node(&mut cluster, 4).await?;
    let file = cluster.node(4)?.config_file();
    let mut config: toml::Table = fs::read_to_string(&file)?.parse()?;
    config.remove("cluster");
    fs::write(&file, config.to_string())?;
    start_with_token(&mut cluster, 4).await?;
    cluster.node_ready(4).await?;
    let revocations = async |cluster: &Cluster| {
        let changes = succeed(cluster, &["audit", "changes"]).await?;
        anyhow::Ok(changes.matches("revoked shared secret").count())
    };

    let unknown = succeed(&cluster, &["cluster", "remove", "99", "--compromised"]).await;
    assert!(unknown.is_err_and(|error| error.to_string().contains("NOT_FOUND")));
    let after_unknown = revocations(&cluster).await?;
    wait_for("the removal", async || {
        let output = ask(&cluster, 4, &["cluster", "remove", "3", "--compromised"], "").await?;
        anyhow::ensure!(output.status.success(), "{output:?}");
        Ok(Some(()))
    })
    .await?;
    assert_eq!((after_unknown, revocations(&cluster).await?), (0, 1));

    let stolen = cluster.node_mut(3)?;
    stolen.kill().await?;
    stolen.wipe()?;
    stolen.start()?;
    cluster
        .wait_for_log(3, "a compromised node has known this secret")
        .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_join_token_of_a_deleted_key_admits_no_node() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 1).await?;
    let created = succeed(
        &cluster,
        &["operator", "create", "eve", "--role", "admin", "--expires", "never"],
    )
    .await?;
    let key = created.lines().last().unwrap();
    let token = join_token(&cluster.client_with_key(1, Some(key.into())).await?).await?;
    succeed(&cluster, &["operator", "delete", key.split('_').nth(1).unwrap()]).await?;

    cluster.start_empty_node(2, &token).await?;
    cluster.wait_for_log(2, "this join token is no longer valid").await?;
    assert_eq!(list_nodes(&cluster.client(1).await?).await?.nodes.len(), 1);
    cluster.passed()
}
