//! A crash or a slow disk while a follower installs a snapshot.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use cluster_tests::calls::{create_user, is_allowed, message, status, take_snapshot};
use cluster_tests::proxy::Fault;
use cluster_tests::slow_disk::SlowDisk;
use cluster_tests::{Cluster, Options, TIMEOUT, node_binary, wait_at_most, wait_for};
use futures_util::future::join_all;
use portcullis::wire::pb::v1::AddBansRequest;
use serde_json::json;

/// Lets these nodes purge their whole log, and returns the revision of their snapshots.
async fn purge_logs(cluster: &Cluster, nodes: &[u64]) -> Result<u64> {
    let revision = cluster.agree().await?.applied_index;
    for id in nodes {
        let client = cluster.client(*id).await?;
        take_snapshot(&client).await?;
        wait_for("the purge", async || {
            Ok((status(&client).await?.purged_index >= revision).then_some(()))
        })
        .await?;
    }
    Ok(revision)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_leader_starts_although_its_journal_has_missed_the_install_of_a_snapshot() -> Result<()> {
    // A leader takes entries for `election_min_ms` after it was cut off.
    let options = Options::new(node_binary!(), 3)
        .set("raft", "election_min_ms", 2500)
        .set("raft", "election_max_ms", 3000)
        .set("raft", "keep_entries", 0);
    let mut cluster = options.start().await?;
    let old = cluster.leader().await?;
    let others = cluster.others(old);
    let client = cluster.client(old).await?;
    create_user(&client, "ada", "lovelace").await?;
    let committed = cluster.agree().await?.applied_index;

    // The old leader gets entries that are never committed. Unlike a user, a ban is written without a read.
    let mut bans = Vec::new();
    for number in 0..40 {
        let request: AddBansRequest =
            message(json!({"bans": [{"kind": "USERNAME", "value": format!("eve-{number}")}]}))?;
        bans.push(async { client.bans().add(request).await });
    }
    cluster.isolate(old, Fault::Cut);
    join_all(bans).await;
    let end_of_log = status(&client).await?.last_log_index;
    cluster.node_mut(old)?.kill().await?;
    let next = cluster.client(cluster.leader().await?).await?;
    wait_for("a write", async || {
        Ok(Some(create_user(&next, "grace", "hopper").await?))
    })
    .await?;
    let snapshot = purge_logs(&cluster, &others).await?;
    assert!((committed..end_of_log).contains(&snapshot));

    // It learns of the new term from the follower, and its journal is kept from that moment.
    let follower = cluster.follower().await?;
    cluster.proxy(old, follower)?.set(Fault::None);
    cluster.proxy(follower, old)?.set(Fault::None);
    cluster.node_mut(old)?.start()?;
    let term = status(&next).await?.term;
    wait_for("the new term", async || {
        Ok((status(&client).await?.term >= term).then_some(()))
    })
    .await?;
    cluster.node_mut(old)?.kill().await?;
    let journal = cluster.node(old)?.journal_dir().join("journal.redb");
    let before_install = fs::read(&journal)?;

    cluster.heal();
    cluster.node_mut(old)?.start()?;
    cluster.node_ready(old).await?;
    cluster.node_mut(old)?.kill().await?;
    fs::write(&journal, before_install)?;
    cluster.node_mut(old)?.start()?;
    cluster.node_ready(old).await?;
    assert!(is_allowed(&client, "grace", "hopper").await?);
    create_user(&next, "joan", "clarke").await?;
    cluster.agree().await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_takes_long_to_load_leaves_no_second_copy() -> Result<()> {
    let options = Options::new(node_binary!(), 3).set("raft", "keep_entries", 0);
    let mut cluster = options.start().await?;
    let late = cluster.follower().await?;
    let others = cluster.others(late);
    cluster.node_mut(late)?.kill().await?;
    let client = cluster.client(others[0]).await?;
    for name in ["ada", "joan"] {
        create_user(&client, name, "secret").await?;
    }
    purge_logs(&cluster, &others).await?;

    // Of the syncs of a new database, only one is for this folder.
    let disk = SlowDisk::of(cluster.node_mut(late)?)?;
    disk.delay_syncs_of("/tables-2/blobs", Duration::from_secs(33))?;
    cluster.node_mut(late)?.start()?;
    let follower = cluster.client(late).await?;
    wait_at_most("the install", 4 * TIMEOUT, async || {
        Ok((status(&follower).await?.users == 2).then_some(()))
    })
    .await?;
    assert!(status(&follower).await?.uptime.is_some_and(|time| time.seconds >= 33));
    create_user(&client, "grace", "hopper").await?;
    cluster.agree().await?;
    assert!(!cluster.node(late)?.data_dir().join("snapshots/incoming.part").exists());
    cluster.passed()
}
