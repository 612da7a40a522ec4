//! Node identity.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::{
    all_log_in, create_user, list_nodes, login, login_linearizable, reason_of, status, wait_for_voters,
};
use cluster_tests::proxy::Fault;
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use portcullis::wire::pb::v1;
use tonic::Code;

use crate::command_line::cli::ask;

/// `raft.election_max_ms` of the nodes in tests.
const MAX_ELECTION_TIMEOUT: Duration = Duration::from_millis(2250);

async fn connection_error(cluster: &Cluster, queried: u64, id: u64) -> Result<Option<String>> {
    let list = list_nodes(&cluster.client(queried).await?).await?;
    let silent = list.nodes.into_iter().find(|node| node.id == id && !node.answered);
    Ok(silent.map(|node| node.error))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_is_refused_and_causes_no_elections() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let removed = cluster.follower().await?;
    let leader = cluster.leader().await?;
    cluster.node_mut(removed)?.kill().await?;
    let admin = cluster.client(leader).await?;
    let membership = admin
        .nodes()
        .remove_node(v1::RemoveNodeRequest {
            id: removed,
            compromised: false,
        })
        .await?
        .into_inner();
    assert!(!membership.voters.contains(&removed) && membership.voters.len() == 2);

    cluster.node_mut(removed)?.start()?;
    let removed_client = cluster.client(removed).await?;
    let linearizable = wait_for("the removed node to refuse linearizable reads", async || {
        Ok(login_linearizable(&removed_client, "ada", "lovelace").await.err())
    })
    .await?;
    assert_eq!(linearizable.code(), Code::Unavailable, "{linearizable:?}");
    assert!(
        create_user(&removed_client, "ada", "lovelace").await.is_err(),
        "a removed node accepted a write"
    );

    create_user(&admin, "grace", "hopper").await?;
    // A node that asks for votes raises the term each time. A busy machine can cause an election too, but not again and again.
    let mut last = (0, Instant::now());
    wait_for("a stable term", async || {
        let term = status(&admin).await?.term;
        if term != last.0 {
            last = (term, Instant::now());
        }
        Ok((last.1.elapsed() > 3 * MAX_ELECTION_TIMEOUT).then_some(()))
    })
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_without_its_data_returns_under_a_new_id_and_forms_no_second_cluster() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let admin = cluster.client(2).await?;
    create_user(&admin, "ada", "ada").await?;
    cluster.node_mut(1)?.kill().await?;
    cluster.node(1)?.wipe()?;
    cluster.start_all()?;
    wait_for_voters(&admin, &[2, 3, 4]).await?;
    cluster.node_ready(1).await?;
    all_log_in(&cluster.client(1).await?, &["ada".into()]).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_another_cluster_is_refused() -> Result<()> {
    let mut ours = Cluster::start(node_binary!(), 3).await?;
    let foreign = Options::new(node_binary!(), 1).first_id(3).start().await?;
    create_user(&foreign.client(3).await?, "theirs", "theirs").await?;
    let before = foreign.agree().await?;

    ours.node_mut(3)?.kill().await?;
    for id in [1, 2] {
        ours.proxy(id, 3)?.retarget(foreign.node(3)?.peer);
    }
    let leader = ours.leader().await?;
    create_user(&ours.client(leader).await?, "ours", "ours").await?;
    wait_for("the node of the other cluster to be refused", async || {
        connection_error(&ours, leader, 3).await
    })
    .await?;
    let after = foreign.agree().await?;
    assert_eq!(
        (after.users, after.term),
        (before.users, before.term),
        "the other cluster was changed"
    );
    foreign.passed()?;
    ours.passed()
}

pub(crate) fn copy(from: &Path, to: &Path) -> Result<()> {
    ensure!(
        Command::new("cp").arg("-r").args([from, to]).status()?.success(),
        "cannot copy `{}`",
        from.display()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_folder_restored_from_an_old_copy_is_detected_and_no_write_is_lost() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let leader = cluster.leader().await?;
    let others = cluster.others(leader);
    let [restored, behind] = others.as_slice() else {
        anyhow::bail!("there are {others:?}");
    };
    let (restored, behind) = (*restored, *behind);
    let data = cluster.node(restored)?.data_dir();
    let older = data.with_extension("older");
    cluster.node_mut(restored)?.kill().await?;
    copy(&data, &older)?;
    cluster.node_mut(restored)?.start()?;
    cluster.node_ready(restored).await?;

    // Only the leader and the node that is restored later have these users.
    cluster.isolate(behind, Fault::Silence);
    let client = cluster.client(leader).await?;
    let mut users = Vec::new();
    for number in 0..20 {
        let name = format!("user-{number}");
        create_user(&client, &name, &name).await?;
        users.push(name);
    }
    cluster.node_mut(restored)?.kill().await?;
    cluster.node(restored)?.wipe()?;
    copy(&older, &data)?;
    cluster.node_mut(restored)?.start()?;

    let error_text = wait_for("the restored node to be recognised", async || {
        let listed = list_nodes(&client).await?;
        let node = listed.nodes.into_iter().find(|node| node.id == restored);
        let node = node.context("the node is not listed")?;
        let is_recognised = node.answered && !node.ready && node.error.contains("older copy");
        Ok(is_recognised.then_some(node.error))
    })
    .await?;
    let remedy = format!("`portcullis cluster remove {restored}`");
    ensure!(error_text.contains(&remedy), "{error_text}");
    wait_for("the remedy in the log", async || {
        Ok(cluster.node(restored)?.log().contains(&remedy).then_some(()))
    })
    .await?;
    let response = login(&cluster.client(restored).await?, "user-0", "user-0").await;
    assert_eq!(
        response.err().map(|status| reason_of(&status)).as_deref(),
        Some("NOT_READY")
    );

    // If the restored node voted, the node that is behind would become leader.
    cluster.node_mut(leader)?.kill().await?;
    cluster.heal();
    let client = cluster.client(behind).await?;
    for _ in 0..3 {
        ensure!(
            create_user(&client, "ada", "lovelace").await.is_err(),
            "a leader was elected without the acknowledged writes"
        );
    }
    cluster.node_mut(leader)?.start()?;
    for id in [leader, behind] {
        cluster.node_ready(id).await?;
    }
    all_log_in(&cluster.client(leader).await?, &users).await?;
    for command in ["status", "doctor"] {
        let shown = ask(&cluster, leader, &["--output", "json", command], "").await?;
        let shown = String::from_utf8_lossy(&shown.stdout);
        ensure!(shown.contains(&remedy), "`{command}` does not show the remedy: {shown}");
    }
    let removed = client
        .nodes()
        .remove_node(v1::RemoveNodeRequest {
            id: restored,
            compromised: false,
        })
        .await?;
    assert_eq!(removed.into_inner().voters.len(), 2);
    all_log_in(&client, &users).await?;
    cluster.passed()
}
