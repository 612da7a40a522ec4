//! A node that can call the others, but cannot be called.

use anyhow::Result;
use cluster_tests::calls::{create_user, is_allowed, login, new_user};
use cluster_tests::proxy::Fault;
use cluster_tests::{Options, node_binary, wait_for};

use super::wait_for_unready;
use crate::command_line::shell::Shell;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_the_leader_cannot_call_says_so_and_is_not_ready() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 1).with_spare_nodes(1).start().await?;
    create_user(&cluster.client(1).await?, "ada", "lovelace").await?;
    cluster.proxy(1, 2)?.set(Fault::Cut);
    cluster.start_learner(2).await?;
    wait_for_unready(&cluster, 2, "needs a forwarded port").await?;
    cluster.heal();
    cluster.node_ready(2).await?;

    // Like any node that is cut off, it goes on with what it knows.
    cluster.proxy(1, 2)?.set(Fault::Cut);
    wait_for_unready(&cluster, 2, "the leader cannot reach it").await?;
    assert!(is_allowed(&cluster.client(2).await?, "ada", "lovelace").await?);

    // After a start it cannot know what it has missed.
    cluster.node_mut(2)?.kill().await?;
    cluster.node_mut(2)?.start()?;
    wait_for_unready(&cluster, 2, "the leader cannot reach it").await?;
    assert!(login(&cluster.client(2).await?, "ada", "lovelace").await.is_err());
    assert!(!Shell::new(&cluster, 1)?.run("status").await?.status.success());

    cluster.heal();
    cluster.node_ready(2).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_the_others_cannot_call_hands_over_and_says_why() -> Result<()> {
    let cluster = Options::new(node_binary!(), 3).start().await?;
    let leader = cluster.leader().await?;
    let others = cluster.others(leader);
    let follower = cluster.client(others[0]).await?;
    for other in others {
        cluster.proxy(other, leader)?.set(Fault::Silence);
    }
    wait_for_unready(&cluster, leader, "the leader cannot reach it").await?;
    let user = new_user("ada", "lovelace", "one request");
    wait_for("a write", async || {
        Ok(Some(follower.users().create(user.clone()).await?))
    })
    .await?;

    cluster.heal();
    cluster.node_ready(leader).await?;
    cluster.passed()
}
