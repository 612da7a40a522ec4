//! A member whose `cluster.join` leads to another cluster, or nowhere.

use std::path::Path;

use anyhow::Result;
use cluster_tests::calls::{create_user, is_allowed, login, reason_of};
use cluster_tests::{Cluster, Options, node_binary, wait_for};

use crate::command_line::shell::Shell;
use crate::faults::recovery::restore;
use crate::sites::wait_for_output;

const FOREIGN: &str = "belongs to another cluster";

async fn start_with_a_user(nodes: u64) -> Result<Cluster> {
    let cluster = Cluster::start(node_binary!(), nodes).await?;
    create_user(&cluster.client(1).await?, "ada", "lovelace").await?;
    cluster.agree().await?;
    Ok(cluster)
}

/// Stops a node, and gives it a join address. A member needs no token any more.
async fn set_join_address(cluster: &mut Cluster, id: u64, address: &str) -> Result<()> {
    let node = cluster.node_mut(id)?;
    node.kill().await?;
    node.set_environment("PORTCULLIS__CLUSTER__JOIN", Path::new(address));
    node.set_environment("PORTCULLIS__CLUSTER__JOIN_TOKEN_FILE", Path::new("deleted"));
    Ok(())
}

async fn require_no_logins(cluster: &Cluster, id: u64) -> Result<()> {
    let shell = Shell::new(cluster, id)?;
    let text = "belongs to another cluster than its data folder";
    for command in ["status", "--output json doctor"] {
        assert_eq!(wait_for_output(&shell, command, text).await?, Some(1));
    }
    let health = format!("health --config {}", cluster.node(id)?.config_file().display());
    assert_eq!(wait_for_output(&shell, &health, text).await?, Some(1));
    let refusal = login(&cluster.client(id).await?, "ada", "lovelace").await.unwrap_err();
    assert_eq!(reason_of(&refusal), "NOT_READY");
    Ok(())
}

async fn require_logins_and_a_warning(cluster: &Cluster, id: u64) -> Result<()> {
    let advice = "Start it without `cluster.join`";
    wait_for_output(&Shell::new(cluster, id)?, "status", advice).await?;
    let client = cluster.client(id).await?;
    wait_for("a login", async || {
        Ok(is_allowed(&client, "ada", "lovelace").await?.then_some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_cluster_of_its_own_admits_nobody_while_its_join_address_has_another() -> Result<()> {
    let mut meant = Cluster::start(node_binary!(), 1).await?;
    let mut own = start_with_a_user(1).await?;
    set_join_address(&mut own, 1, &meant.node(1)?.peer.to_string()).await?;
    own.start_all()?;
    require_no_logins(&own, 1).await?;
    assert!(
        !own.node(1)?
            .log()
            .rsplit("node runs")
            .next()
            .unwrap()
            .contains("node ready")
    );

    // An address that is down says nothing.
    meant.node_mut(1)?.kill().await?;
    own.node_mut(1)?.kill().await?;
    own.start_all()?;
    own.ready().await?;
    assert!(is_allowed(&own.client(1).await?, "ada", "lovelace").await?);
    meant.start_all()?;
    require_no_logins(&own, 1).await?;
    meant.passed()?;
    own.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_cluster_serves_with_its_old_join_address() -> Result<()> {
    let mut old = start_with_a_user(1).await?;
    let mut restored = Options::as_shipped(node_binary!(), 1).prepare().await?;
    let config = restored.node(1)?.config_file();
    let join = format!(
        "[cluster]\njoin = \"{}\"\njoin_token_file = \"deleted\"\n",
        old.node(1)?.peer
    );
    let text = std::fs::read_to_string(&config)?;
    std::fs::write(
        &config,
        text.replace("[cluster.initial_nodes]", &(join + "[cluster.initial_nodes]")),
    )?;
    old.node_mut(1)?.kill().await?;
    restore(&old, &restored).await?;
    old.start_all()?;
    restored.start_all()?;

    let shell = Shell::new(&old, 1)?.at(&restored, 1)?;
    assert_eq!(
        wait_for_output(&shell, "status", "Start it without `cluster.join`").await?,
        Some(0)
    );
    let client = restored.client_with_key(1, Some(old.api_key().to_owned())).await?;
    assert!(is_allowed(&client, "ada", "lovelace").await?);
    restored.passed()?;
    old.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_outlasts_a_stranger_at_its_join_address_but_not_the_successor_of_its_cluster() -> Result<()> {
    let mut cluster = start_with_a_user(3).await?;
    let address = cluster.node(1)?.peer.to_string();
    set_join_address(&mut cluster, 2, &address).await?;
    cluster.start_all()?;
    cluster.ready().await?;
    cluster.node_mut(1)?.kill().await?;

    let mut stranger = Options::new(node_binary!(), 1).prepare().await?;
    stranger
        .node_mut(1)?
        .set_environment("PORTCULLIS__PEER__LISTEN", Path::new(&address));
    stranger.start_all()?;
    stranger.initialize().await?;
    cluster.wait_for_log(2, FOREIGN).await?;
    require_logins_and_a_warning(&cluster, 2).await?;
    stranger.node_mut(1)?.kill().await?;

    restore(&cluster, &cluster).await?;
    cluster.start_all()?;
    require_no_logins(&cluster, 2).await?;
    stranger.passed()?;
    cluster.passed()
}
