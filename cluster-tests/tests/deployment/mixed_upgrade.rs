//! Consensus between nodes of a release and of this source. Release 0.4.0 has another version of openraft.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::calls::{all_log_in, message, status, take_snapshot, transfer_leadership};
use cluster_tests::load::Load;
use cluster_tests::proxy::Fault;
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use portcullis::wire::pb::v1::AddBansRequest;
use serde_json::json;

use crate::ROOT;

/// Nodes 1 and 2 run the release, and nodes 3 and 4 this source. So each majority has both.
const OLD: [u64; 2] = [1, 2];
const NEW: [u64; 2] = [3, 4];

async fn make_leader(cluster: &Cluster, id: u64) -> Result<()> {
    wait_for("the hand-over", async || {
        let client = cluster.client(id).await?;
        if status(&client).await?.leader == id {
            return Ok(Some(()));
        }
        transfer_leadership(&client, id).await?;
        Ok(None)
    })
    .await
}

async fn catch_up(cluster: &Cluster, follower: u64, leader: u64) -> Result<()> {
    let wanted = status(&cluster.client(leader).await?).await?.applied_index;
    wait_for("the node to catch up", async || {
        let applied = status(&cluster.try_client(follower).await?).await?.applied_index;
        Ok((applied >= wanted).then_some(()))
    })
    .await
}

/// The leader is cut off with an entry that no other node has. The others elect one of them, and `successor` replaces the entry.
async fn resolve_conflict(cluster: &Cluster, leader: u64, successor: u64) -> Result<()> {
    make_leader(cluster, leader).await?;
    let client = cluster.client(leader).await?;
    // A ban is proposed without a read before it.
    let ban: AddBansRequest = message(json!({"bans": [{"kind": "USERNAME", "value": "mallory"}]}))?;
    wait_for("a write", async || Ok(Some(client.bans().add(ban.clone()).await?))).await?;
    cluster.isolate(leader, Fault::Cut);
    ensure!(client.bans().add(ban).await.is_err());
    let cut_off = status(&client).await?;
    ensure!(
        cut_off.last_log_index > cut_off.applied_index,
        "the node has no entry of its own"
    );
    cluster.leader_among(&cluster.others(leader)).await?;
    make_leader(cluster, successor).await?;
    cluster.heal();
    catch_up(cluster, leader, successor).await
}

async fn send_snapshot(cluster: &mut Cluster, leader: u64, follower: u64) -> Result<()> {
    make_leader(cluster, leader).await?;
    let client = cluster.client(leader).await?;
    cluster.node_mut(follower)?.kill().await?;
    let end_of_log = status(&client).await?.last_log_index;
    wait_for("the purge of what the node lacks", async || {
        take_snapshot(&client).await?;
        Ok((status(&client).await?.purged_index > end_of_log).then_some(()))
    })
    .await?;
    cluster.node_mut(follower)?.start()?;
    catch_up(cluster, follower, leader).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the build of the release: run cluster-tests/upgrade"]
async fn nodes_of_0_4_0_and_newer_ones_elect_hand_over_resolve_conflicts_and_send_snapshots() -> Result<()> {
    mix_with("0.4.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the build of the release: run cluster-tests/upgrade"]
async fn nodes_of_0_5_0_and_newer_ones_elect_hand_over_resolve_conflicts_and_send_snapshots() -> Result<()> {
    mix_with("0.5.0").await
}

async fn mix_with(version: &str) -> Result<()> {
    let release = format!("{ROOT}/target/releases/portcullis-{version}");
    let mut cluster = Options::new(release, 4).set("raft", "keep_entries", 5).start().await?;
    for id in NEW {
        let node = cluster.node_mut(id)?;
        node.kill().await?;
        node.binary = node_binary!().into();
        node.start()?;
        cluster.node_ready(id).await?;
    }
    let load = Load::start(&cluster, 2, Duration::from_millis(100))?;
    for (from, to) in [(OLD[0], NEW[0]), (NEW[1], OLD[1])] {
        resolve_conflict(&cluster, from, to).await?;
        send_snapshot(&mut cluster, to, from).await?;
    }
    let users = load.finish().await?;
    cluster.agree().await?;
    all_log_in(&cluster.client(NEW[0]).await?, &users).await?;
    println!("{} writes, none lost", users.len());
    cluster.passed()
}
