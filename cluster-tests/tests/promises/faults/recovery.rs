//! Mistakes during a recovery: a second cluster, and copies of data folders.

use std::process::Output;

use anyhow::{Result, ensure};
use cluster_tests::calls::{is_allowed, new_user, status, transfer_leadership};
use cluster_tests::{Cluster, Options, node_binary, wait_for};

use crate::command_line::cli::{ask, run, succeed};
use crate::membership::node_identity::copy;

fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// Waits until a command fails and prints this text.
async fn wait_for_failure(cluster: &Cluster, id: u64, arguments: &[&str], text: &str) -> Result<()> {
    wait_for(&format!("{arguments:?} to print `{text}`"), async || {
        let output = ask(cluster, id, arguments, "").await?;
        ensure!(
            !output.status.success() && printed(&output).contains(text),
            "{}",
            printed(&output)
        );
        Ok(Some(()))
    })
    .await
}

/// Restores the folder of the stopped node 1 of `from` as node 1 of `to`.
pub(crate) async fn restore(from: &Cluster, to: &Cluster) -> Result<()> {
    let [folder, config] = [from.node(1)?.data_dir(), to.node(1)?.config_file()].map(|path| path.display().to_string());
    let output = run(&["restore", &folder, "--yes", "--config", &config], &[], "").await?;
    ensure!(output.status.success(), "{}", printed(&output));
    Ok(())
}

/// Repeats the write while the cluster elects a leader.
async fn write(cluster: &Cluster, id: u64, name: &str) -> Result<()> {
    wait_for("a write", async || {
        cluster
            .try_client(id)
            .await?
            .users()
            .create(new_user(name, "pw", name))
            .await?;
        Ok(Some(()))
    })
    .await
}

const DOCTOR: [&str; 3] = ["--output", "json", "doctor"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn initial_nodes_in_another_cluster_are_an_outage_and_missing_ones_a_warning() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    cluster.node_mut(1)?.kill().await?;
    restore(&cluster, &cluster).await?;
    cluster.start_all()?;
    cluster.ready().await?;
    let foreign = |id| anyhow::Ok(format!("initial node {}", cluster.node(id)?.peer));
    wait_for_failure(
        &cluster,
        1,
        &["status"],
        &format!("{}: belongs to another cluster", foreign(2)?),
    )
    .await?;
    wait_for_failure(&cluster, 1, &["status", "--wait", "1s"], "belongs to another cluster").await?;
    wait_for_failure(&cluster, 2, &DOCTOR, &foreign(1)?).await?;

    for id in [2, 3] {
        cluster.node_mut(id)?.kill().await?;
    }
    wait_for("`status` to succeed", async || {
        succeed(&cluster, &["status"]).await.map(Some)
    })
    .await?;
    wait_for_failure(&cluster, 1, &DOCTOR, "is not a member").await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_with_the_only_copy_of_lost_writes_says_so_and_they_can_be_rescued() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let data = cluster.node(3)?.data_dir();
    for id in [2, 3] {
        cluster.node_mut(id)?.kill().await?;
    }
    copy(&data, &data.with_extension("older"))?;
    cluster.node_mut(3)?.start()?;
    for number in 0..10 {
        write(&cluster, 1, &format!("lost-{number}")).await?;
    }
    let old_term = cluster.agree().await?.term;
    for id in [1, 3] {
        cluster.node_mut(id)?.kill().await?;
    }
    cluster.node(3)?.wipe()?;
    copy(&data.with_extension("older"), &data)?;
    for id in [2, 3] {
        cluster.node_mut(id)?.start()?;
    }
    // With entries of the same term, node 1 could win an election, and the later write would be the lost one.
    wait_for("a later term", async || {
        let client = cluster.client(cluster.leader().await?).await?;
        if status(&client).await?.term > old_term {
            return Ok(Some(()));
        }
        transfer_leadership(&client, 0).await?;
        Ok(None)
    })
    .await?;
    write(&cluster, 2, "later").await?;
    cluster.agree().await?;

    cluster.node_mut(1)?.start()?;
    let message = "the cluster has lost acknowledged writes, and the data folder of node 1 has them";
    cluster.wait_for_log(1, message).await?;
    wait_for_failure(&cluster, 2, &DOCTOR, message).await?;
    assert!(!cluster.node(1)?.log().contains("its data folder is an older copy"));

    // The steps of the guide.
    cluster.node_mut(1)?.kill().await?;
    let mut rescue = Options::new(node_binary!(), 1).prepare().await?;
    restore(&cluster, &rescue).await?;
    rescue.start_all()?;
    let endpoint = format!("http://{}", rescue.node(1)?.api);
    let rescued = async |command: [&str; 2]| {
        let arguments = [&["--endpoint", &endpoint], &command[..]].concat();
        wait_for("the restored node", async || {
            let output = run(&arguments, &[("PORTCULLIS_API_KEY", cluster.api_key())], "").await?;
            ensure!(output.status.success(), "{}", printed(&output));
            Ok(Some(String::from_utf8(output.stdout)?))
        })
        .await
    };
    assert!(rescued(["audit", "changes"]).await?.contains("lost-9"));
    let file = data.with_file_name("users.csv");
    std::fs::write(&file, rescued(["user", "export"]).await?)?;
    let imported = ask(&cluster, 2, &["user", "import", &file.display().to_string()], "").await?;
    ensure!(imported.status.success(), "{}", printed(&imported));
    let client = cluster.client(2).await?;
    assert!(is_allowed(&client, "lost-9", "pw").await? && is_allowed(&client, "later", "pw").await?);
    rescue.passed().and(cluster.passed())
}
