//! An absent learner blocks nothing. It catches up when it returns, or says why it cannot.

use anyhow::Result;
use cluster_tests::calls::{create_user, is_allowed, transfer_leadership};
use cluster_tests::{Cluster, node_binary, wait_for};

use crate::command_line::shell::Shell;

/// Stops a node, and waits until node 1 has noticed that.
pub(super) async fn take_down(cluster: &mut Cluster, id: u64) -> Result<()> {
    cluster.node_mut(id)?.kill().await?;
    let shell = Shell::new(cluster, 1)?;
    wait_for("the node to be silent", async || {
        Ok(shell.text("cluster status").await?.contains("no report").then_some(()))
    })
    .await
}

/// Repeats a command that can fail while a busy machine delays the nodes.
pub(super) async fn succeed_soon(shell: &Shell, line: &str) -> Result<String> {
    wait_for(line, async || shell.text(line).await.map(Some)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_and_voters_change_while_a_learner_is_away_and_it_catches_up() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 1).await?;
    cluster.add_learner(2).await?;
    take_down(&mut cluster, 2).await?;
    let shell = Shell::new(&cluster, 1)?;
    assert!(!shell.run("status").await?.status.success());
    succeed_soon(&shell, "status --allow-absent-learners --wait 10s").await?;
    succeed_soon(&shell, "status --allow-absent-learners").await?;

    cluster.add_learner(3).await?;
    cluster.add_learner(4).await?;
    for line in ["cluster remove 3 --compromised", "cluster finalise"] {
        let printed = succeed_soon(&shell, line).await?;
        assert!(printed.contains("Node 2 does not answer"), "{printed}");
    }
    cluster.forget_node(3).await?;
    succeed_soon(&shell, "cluster promote 4").await?;
    succeed_soon(&shell, "cluster rotate-identity 4").await?;
    let client = cluster.client(1).await?;
    create_user(&client, "ada", "lovelace").await?;
    wait_for("node 4 to lead", async || {
        Ok(Some(transfer_leadership(&client, 4).await?))
    })
    .await?;

    // The learner knows neither the leader nor the root key.
    cluster.node_mut(2)?.start()?;
    cluster.node_ready(2).await?;
    assert!(is_allowed(&cluster.client(2).await?, "ada", "lovelace").await?);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_that_knows_no_key_any_more_says_so() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 1).await?;
    cluster.add_learner(2).await?;
    take_down(&mut cluster, 2).await?;
    succeed_soon(&Shell::new(&cluster, 1)?, "cluster rotate-identity 1").await?;

    cluster.node_mut(2)?.start()?;
    super::wait_for_unready(&cluster, 2, "remove this node and let it join again").await?;
    cluster.passed()
}
