//! Nodes catch up after an absence.

use anyhow::Result;
use cluster_tests::calls::{all_log_in, create_user, import, sha256_file, status, take_snapshot};
use cluster_tests::proxy::Fault;
use cluster_tests::{Cluster, Options, TIMEOUT, node_binary, wait_at_most, wait_for};
use portcullis::wire::pb::v1::import_users_header::Format;
use sha2::{Digest as _, Sha256};

async fn create_users(cluster: &Cluster, node: u64, count: usize) -> Result<Vec<String>> {
    let client = cluster.client(node).await?;
    let mut names = Vec::new();
    for number in 0..count {
        let name = format!("user-{number}");
        create_user(&client, &name, &name).await?;
        names.push(name);
    }
    Ok(names)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_follower_catches_up_from_the_log() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let follower = cluster.follower().await?;
    cluster.node_mut(follower)?.kill().await?;
    let leader = cluster.leader().await?;
    let names = create_users(&cluster, leader, 50).await?;

    cluster.node_mut(follower)?.start()?;
    cluster.node_ready(follower).await?;
    cluster.agree().await?;
    let client = cluster.client(follower).await?;
    all_log_in(&client, &names).await?;
    assert_eq!(status(&client).await?.snapshot_index, 0, "the node loaded a snapshot");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_follower_catches_up_from_a_snapshot() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 3).with_small_snapshots().start().await?;
    let follower = cluster.follower().await?;
    let applied = cluster.agree().await?.applied_index;
    cluster.node_mut(follower)?.kill().await?;
    let leader = cluster.leader().await?;
    let names = create_users(&cluster, leader, 150).await?;
    for id in cluster.running() {
        take_snapshot(&cluster.client(id).await?).await?;
    }
    // The log is purged in the background after the snapshot.
    let client = cluster.client(leader).await?;
    wait_for("the log to be purged up to the snapshot", async || {
        Ok((status(&client).await?.purged_index > applied).then_some(()))
    })
    .await?;

    cluster.node_mut(follower)?.start()?;
    cluster.node_ready(follower).await?;
    cluster.agree().await?;
    let client = cluster.client(follower).await?;
    all_log_in(&client, &names).await?;
    assert!(status(&client).await?.snapshot_index > applied);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_leader_is_replaced_and_follows_after_it_resumes() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let paused = cluster.leader().await?;
    let others = cluster.others(paused);
    cluster.node(paused)?.pause()?;
    let next = cluster.leader_among(&others).await?;
    let names = create_users(&cluster, next, 10).await?;
    cluster.node(paused)?.resume()?;
    cluster.leader().await?;
    cluster.agree().await?;
    all_log_in(&cluster.client(paused).await?, &names).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_catches_up_over_a_link_of_one_megabit() -> Result<()> {
    // More than four seconds of log and of snapshot: longer than an election timeout, and than a ping may take.
    const USERS: u64 = 1500;
    let mut cluster = Options::new(node_binary!(), 3)
        .set("raft", "keep_entries", 0)
        .start()
        .await?;
    let follower = cluster.follower().await?;
    let leader = cluster.patient_client(cluster.leader().await?).await?;
    let mut file = String::from("user_id,password_hash,salt\n");
    for number in 0..USERS {
        // Salts are encrypted, so that a snapshot cannot compress them.
        let hash = hex::encode(Sha256::digest(number.to_be_bytes()));
        file += &format!("user-{number},{hash},{}\n", "s".repeat(250));
    }
    let has_users = async |cluster: &Cluster, users| {
        wait_at_most("the follower to catch up", 2 * TIMEOUT, async || {
            let node = status(&cluster.try_client(follower).await?).await?;
            Ok((node.ready && node.users == users).then_some(node))
        })
        .await
    };
    cluster.isolate(follower, Fault::Slow(125_000));
    let imported = import(&leader, sha256_file(Format::Csv), file.into()).await?;
    assert_eq!(imported.created, USERS, "{imported:?}");
    assert_eq!(has_users(&cluster, USERS).await?.snapshot_index, 0);

    cluster.node_mut(follower)?.kill().await?;
    create_user(&leader, "ada", "lovelace").await?;
    cluster.agree().await?;
    for id in cluster.running() {
        let client = cluster.client(id).await?;
        let taken = take_snapshot(&client).await?;
        assert!(taken.bytes > 450_000, "{taken:?}");
        wait_for("the log to be purged", async || {
            Ok((status(&client).await?.purged_index >= taken.index).then_some(()))
        })
        .await?;
    }
    cluster.node_mut(follower)?.start()?;
    assert!(has_users(&cluster, USERS + 1).await?.snapshot_index > 0);
    cluster.passed()
}
