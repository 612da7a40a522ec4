//! Copies of running nodes, such as cloned virtual machines.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::calls::{create_user, delete_user, is_allowed, list_nodes, login, new_user, status};
use cluster_tests::{Cluster, Options, let_pass, node_binary, wait_for};

use crate::command_line::shell::Shell;
use crate::faults::recovery::restore;
use crate::sites::wait_for_output;

/// A copy that is not refused takes the place of its original within this time.
const TAKEOVER: Duration = Duration::from_secs(5);

async fn cluster_with_a_user(nodes: u64) -> Result<Cluster> {
    let cluster = Cluster::start(node_binary!(), nodes).await?;
    write(&cluster, "ada").await?;
    Ok(cluster)
}

async fn write(cluster: &Cluster, name: &str) -> Result<()> {
    let client = cluster.client(cluster.running()[0]).await?;
    wait_for("a write", async || {
        Ok(Some(client.users().create(new_user(name, name, name)).await?))
    })
    .await?;
    cluster.agree().await.map(drop)
}

/// Stopped nodes at other addresses, which list only each other as initial nodes.
async fn other_machines(nodes: u64) -> Result<Cluster> {
    Options::as_shipped(node_binary!(), nodes).prepare().await
}

/// Copies the data folder of a running node, as a snapshot of its disk does.
fn copy_disk(from: &Cluster, to: &Cluster, id: u64) -> Result<()> {
    from.node(id)?.pause()?;
    let mut copy = Command::new("cp");
    let copied = copy
        .arg("-a")
        .args([from.node(id)?.data_dir(), to.node(id)?.data_dir()])
        .status()?;
    from.node(id)?.resume()?;
    ensure!(copied.success());
    Ok(())
}

/// Waits until a copy says what it is, and checks that it serves nothing.
async fn require_refused(originals: &Cluster, copies: &Cluster, id: u64) -> Result<()> {
    let shell = Shell::new(originals, id)?.at(copies, id)?;
    let fact = format!(
        "it is a copy of node {id}, which runs at `{}`",
        originals.node(id)?.peer
    );
    wait_for_output(&shell, "status", &fact).await?;
    let findings = shell.json("doctor").await?.to_string();
    assert!(
        findings.contains("portcullis restore") && !findings.contains("remove 3"),
        "{findings}"
    );

    let client = copies.client_with_key(id, Some(originals.api_key().to_owned())).await?;
    let refusal = login(&client, "ada", "ada").await.unwrap_err();
    assert!(refusal.message().contains(&fact), "{refusal}");
    delete_user(&client, "ada").await.unwrap_err();
    assert!(!copies.node(id)?.log().contains("cluster remove"));
    Ok(())
}

/// Checks that the originals have their addresses and their user, and that all of them take writes.
async fn require_unchanged(cluster: &Cluster) -> Result<()> {
    cluster.ready().await?;
    for id in cluster.ids() {
        let client = cluster.client(id).await?;
        for node in list_nodes(&client).await?.nodes {
            assert_eq!(node.peer_address, cluster.node(node.id)?.peer.to_string());
        }
        assert!(is_allowed(&client, "ada", "ada").await?);
        let name = || uuid::Uuid::new_v4().to_string();
        wait_for("a write", async || {
            Ok(Some(create_user(&client, &name(), "secret").await?))
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_running_node_is_refused_and_reported_also_while_the_original_restarts() -> Result<()> {
    let mut cluster = cluster_with_a_user(3).await?;
    let mut copies = other_machines(3).await?;
    copy_disk(&cluster, &copies, 3)?;
    copies.node_mut(3)?.start()?;
    require_refused(&cluster, &copies, 3).await?;

    let shell = Shell::new(&cluster, 1)?;
    let address = copies.node(3)?.peer;
    let warning = format!("a copy of it runs at 127.0.0.1 with the peer address {address}");
    wait_for_output(&shell, "status", &warning).await?;
    wait_for_output(&shell, "--output json doctor", &warning).await?;
    wait_for_output(&shell, "--output json audit list", "CLONED_NODE").await?;

    cluster.node_mut(3)?.kill().await?;
    let_pass(TAKEOVER).await;
    cluster.start_all()?;
    require_unchanged(&cluster).await?;
    copies.passed()?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_copy_whose_name_leads_to_itself_does_not_advise_removing_its_original() -> Result<()> {
    let cluster = cluster_with_a_user(3).await?;
    let mut copies = other_machines(3).await?;
    copy_disk(&cluster, &copies, 3)?;
    write(&cluster, "grace").await?;

    // The machine has kept its host name, which resolves to itself there.
    let advertised = cluster.node(3)?.peer.to_string();
    let copy = copies.node_mut(3)?;
    let config = fs::read_to_string(copy.config_file())?;
    fs::write(
        copy.config_file(),
        format!("{config}\n[peer.routes]\n3 = \"{}\"\n", copy.peer),
    )?;
    copy.set_environment("PORTCULLIS__PEER__ADVERTISE", Path::new(&advertised));
    copy.start()?;
    require_refused(&cluster, &copies, 3).await?;
    require_unchanged(&cluster).await?;
    copies.passed()?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_in_a_cloned_cluster_never_reaches_the_original() -> Result<()> {
    let cluster = cluster_with_a_user(3).await?;
    let mut copies = other_machines(3).await?;
    for id in cluster.ids() {
        copy_disk(&cluster, &copies, id)?;
    }
    copies.start_all()?;
    for id in copies.ids() {
        require_refused(&cluster, &copies, id).await?;
        copies.node_mut(id)?.kill().await?;
    }
    require_unchanged(&cluster).await?;

    // The advice makes a separate cluster.
    restore(&copies, &copies).await?;
    copies.node_mut(1)?.start()?;
    let separate = Shell::new(&cluster, 1)?.at(&copies, 1)?;
    wait_for("a deletion", async || {
        separate.text("user delete ada --yes").await.map(Some)
    })
    .await?;
    require_unchanged(&cluster).await?;
    copies.passed()?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_single_node_serves_only_when_it_starts_after_the_original_has_stopped() -> Result<()> {
    let mut cluster = cluster_with_a_user(1).await?;
    let mut copies = other_machines(1).await?;
    copy_disk(&cluster, &copies, 1)?;
    copies.start_all()?;
    require_refused(&cluster, &copies, 1).await?;
    wait_for_output(&Shell::new(&cluster, 1)?, "status", "a copy of it runs at").await?;

    cluster.node_mut(1)?.kill().await?;
    copies.node_mut(1)?.kill().await?;
    copies.start_all()?;
    let key = || Some(cluster.api_key().to_owned());
    wait_for("the moved node", async || {
        let node = status(&copies.client_with_key(1, key()).await?).await?;
        Ok((node.ready && node.peer_address == copies.node(1)?.peer.to_string()).then_some(()))
    })
    .await?;
    copies.passed()?;
    cluster.passed()
}
