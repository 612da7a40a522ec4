//! A failing or damaged journal stops its node. A leader whose journal hangs hands over to a node that can write.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use cluster_tests::calls::{create_user, is_allowed, status, transfer_leadership};
use cluster_tests::journal_fault::JournalFault;
use cluster_tests::{Cluster, Options, TIMEOUT, node_binary, wait_for};

/// Path of the journal's largest file.
fn journal_file(folder: &Path) -> Result<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            files.push((entry.metadata()?.len(), entry.path()));
        }
    }
    files.sort();
    Ok(files
        .pop()
        .with_context(|| format!("no journal in `{}`", folder.display()))?
        .1)
}

/// A cluster with users and one stopped follower.
async fn cluster_with_stopped_follower() -> Result<(Cluster, u64)> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let client = cluster.client(1).await?;
    for number in 0..20 {
        create_user(&client, &format!("user-{number}"), "secret").await?;
    }
    cluster.agree().await?;
    let follower = cluster.follower().await?;
    cluster.node_mut(follower)?.kill().await?;
    Ok((cluster, follower))
}

/// The node must either stop with an error, or have the same state as the others (if only unused pages were damaged).
async fn check_stop_or_recovery(mut cluster: Cluster, id: u64) -> Result<()> {
    cluster.node_mut(id)?.start()?;
    let exit = cluster.node_mut(id)?.exited(TIMEOUT / 3).await;
    match exit {
        Ok(status) => {
            assert!(!status.success(), "the node exited successfully with a damaged journal");
            assert!(
                cluster.node(id)?.log().contains("journal"),
                "the log does not mention the journal"
            );
        }
        Err(_) => cluster.node_ready(id).await?,
    }
    create_user(&cluster.client(cluster.leader().await?).await?, "ada", "lovelace").await?;
    cluster.agree().await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_truncated_journal_is_not_used() -> Result<()> {
    let (mut cluster, follower) = cluster_with_stopped_follower().await?;
    let path = journal_file(&cluster.node(follower)?.journal_dir())?;
    let file = File::options().write(true).open(path)?;
    file.set_len(file.metadata()?.len() / 2)?;
    cluster.node_mut(follower)?.start()?;
    let status = cluster.node_mut(follower)?.exited(TIMEOUT).await?;
    assert!(!status.success());
    create_user(&cluster.client(cluster.leader().await?).await?, "ada", "lovelace").await?;
    assert!(cluster.node(follower)?.log().contains("portcullis restore"));
    assert!(is_allowed(&cluster.client(cluster.leader().await?).await?, "ada", "lovelace").await?);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_journal_with_flipped_bits_is_not_used() -> Result<()> {
    let (cluster, follower) = cluster_with_stopped_follower().await?;
    let path = journal_file(&cluster.node(follower)?.journal_dir())?;
    let file = File::options().read(true).write(true).open(path)?;
    let length = file.metadata()?.len();
    // Flips one bit in every page, so that used pages are damaged.
    for offset in (2048..length).step_by(4096) {
        let mut byte = [0];
        file.read_exact_at(&mut byte, offset)?;
        file.write_all_at(&[byte[0] ^ 0x10], offset)?;
    }
    check_stop_or_recovery(cluster, follower).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_journal_io_error_stops_the_node() -> Result<()> {
    let (mut cluster, follower) = cluster_with_stopped_follower().await?;
    let fault = JournalFault::build()?;
    fault.prepare(cluster.node_mut(follower)?);
    cluster.node_mut(follower)?.start()?;
    cluster.node_ready(follower).await?;
    fault.trigger()?;

    let others = cluster.others(follower);
    let leader = cluster.leader_among(&others).await?;
    create_user(&cluster.client(leader).await?, "ada", "lovelace").await?;
    let status = cluster.node_mut(follower)?.exited(TIMEOUT).await?;
    assert!(!status.success(), "{status}");
    create_user(&cluster.client(leader).await?, "grace", "hopper").await?;

    fault.repair()?;
    cluster.node_mut(follower)?.start()?;
    cluster.node_ready(follower).await?;
    cluster.agree().await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_fails_on_the_leaders_disk_is_not_acknowledged() -> Result<()> {
    let (mut cluster, id) = cluster_with_stopped_follower().await?;
    let fault = JournalFault::build()?;
    fault.prepare(cluster.node_mut(id)?);
    cluster.node_mut(id)?.start()?;
    cluster.node_ready(id).await?;
    transfer_leadership(&cluster.client(id).await?, id).await?;
    wait_for("the node to lead", async || {
        Ok((cluster.leader().await? == id).then_some(()))
    })
    .await?;

    let client = cluster.client(id).await?;
    fault.trigger()?;
    // The two followers can still commit it. Otherwise it must not be acknowledged.
    let acknowledged = create_user(&client, "ada", "lovelace").await.is_ok();
    let status = cluster.node_mut(id)?.exited(TIMEOUT).await?;
    assert!(!status.success(), "{status}");
    let next = cluster.client(cluster.leader().await?).await?;
    // A new leader applies the entries of the old one only with its own first commit.
    create_user(&next, "grace", "hopper").await?;
    if acknowledged {
        assert!(
            is_allowed(&next, "ada", "lovelace").await?,
            "an acknowledged write is lost"
        );
    }
    cluster.agree().await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_hangs_hands_over_only_to_a_node_that_can_write() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 3).with_steady_leader().prepare().await?;
    let mut disks = BTreeMap::new();
    for id in cluster.ids() {
        let disk = JournalFault::build()?;
        disk.prepare(cluster.node_mut(id)?);
        disks.insert(id, disk);
    }
    cluster.start_all()?;
    cluster.initialize().await?;
    cluster.ready().await?;
    cluster.create_built_in().await?;
    cluster.agree().await?;
    let leader = cluster.leader().await?;
    let client = cluster.client(leader).await?;
    let term = status(&client).await?.term;

    for disk in disks.values() {
        disk.hang()?;
    }
    let writer = client.clone();
    let write = tokio::spawn(async move { create_user(&writer, "ada", "lovelace").await });
    cluster.wait_for_log(leader, "the disk of the journal hangs").await?;
    for disk in disks.values() {
        disk.repair()?;
    }

    // The write may have timed out, but it is in the log.
    let _outcome = write.await?;
    wait_for("the write", async || {
        Ok((status(&client).await?.users == 1).then_some(()))
    })
    .await?;
    cluster.agree().await?;
    assert_eq!(status(&client).await?.term, term);
    cluster.wait_for_log(leader, "a commit of the journal was slow").await?;

    disks[&leader].hang()?;
    let _outcome = create_user(&client, "grace", "hopper").await;
    cluster.leader_among(&cluster.others(leader)).await?;
    disks[&leader].repair()?;
    cluster.agree().await?;
    cluster.passed()
}
