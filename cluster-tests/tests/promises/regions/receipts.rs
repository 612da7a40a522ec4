//! A receipt is true whatever the clocks say, and no wider than it must be.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::calls::{create_user, is_allowed, login, status};
use cluster_tests::clock::ShiftedClock;
use cluster_tests::proxy::Fault;
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use jiff::Timestamp;

use super::absence::succeed_soon;
use crate::command_line::shell::Shell;

/// Bans a name, and returns the exit code with the receipt.
async fn ban(shell: &Shell, options: &str) -> Result<(Option<i32>, String)> {
    let output = shell.run(&format!("ban add --wait --username {options}")).await?;
    Ok((output.status.code(), String::from_utf8(output.stdout)?))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_clock_has_ended_a_ban_does_not_confirm_it() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 1).await?;
    create_user(&cluster.client(1).await?, "meter", "password").await?;
    cluster.add_learner(2).await?;
    cluster.node_mut(2)?.kill().await?;
    let _clock = ShiftedClock::set(cluster.node_mut(2)?, Timestamp::now() + Duration::from_secs(600))?;
    cluster.node_mut(2)?.start()?;
    cluster.node_ready(2).await?;
    let shell = Shell::new(&cluster, 1)?;
    wait_for("`status` to name the clock", async || {
        let notes = String::from_utf8(shell.run("status").await?.stderr)?;
        Ok(notes.contains("ahead of the clock").then_some(()))
    })
    .await?;

    // A busy machine can make the node miss one request of a receipt.
    let expect = async |options: &str, code: i32, text: &str| {
        wait_for(text, async || {
            let (actual, receipt) = ban(&shell, options).await?;
            ensure!(actual == Some(code) && receipt.contains(text), "{actual:?}: {receipt}");
            Ok(Some(()))
        })
        .await
    };
    expect("meter --for 5m", 3, "Node 2 can still accept, because its clock is").await?;
    expect("meter --for 2m", 3, "Node 2 can still accept, because its clock is").await?;
    assert!(is_allowed(&cluster.client(2).await?, "meter", "password").await?);
    expect("meter --for 1h", 0, "Node 2 will end the ban").await?;
    assert!(!is_allowed(&cluster.client(2).await?, "meter", "password").await?);
    let disabled = succeed_soon(&shell, "user disable meter --wait").await?;
    assert!(
        disabled.contains("2 of 2 nodes") && !disabled.contains("clock"),
        "{disabled}"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_and_removed_nodes_count_only_until_they_are_stale() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 1).with_spare_nodes(2).start().await?;
    let shell = Shell::new(&cluster, 1)?;
    create_user(&cluster.client(1).await?, "meter", "password").await?;
    shell.text("settings set --max-staleness 8s").await?;
    for id in [2, 3] {
        cluster.add_learner(id).await?;
    }
    succeed_soon(&shell, "status --wait 20s").await?;
    for id in [2, 3] {
        cluster.isolate(id, Fault::Cut);
    }
    succeed_soon(&shell, "cluster remove 3").await?;

    let receipt = wait_for("a receipt without a node that can accept", async || {
        let (code, receipt) = ban(&shell, "meter").await?;
        Ok((code == Some(0)).then_some(receipt))
    })
    .await?;
    assert!(
        receipt.contains("1 of 2 nodes") && receipt.contains("Node 2 has been silent"),
        "{receipt}"
    );
    for id in [2, 3] {
        let client = cluster.client(id).await?;
        assert!(login(&client, "meter", "password").await.is_err() && !status(&client).await?.ready);
    }

    // The removed node has never known this limit.
    shell
        .script("settings set --max-staleness 7d\nsettings set --max-staleness 8s")
        .await?;
    let (_, receipt) = ban(&shell, "other").await?;
    assert!(!receipt.contains("Node 3"), "{receipt}");
    cluster.passed()
}
