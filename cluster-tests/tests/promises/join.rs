//! Adding nodes under load.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use cluster_tests::calls::{
    all_log_in, create_user, import, is_allowed, join_token, sha256_file, status, take_snapshot, wait_for_voters,
};
use cluster_tests::load::Load;
use cluster_tests::{Options, TIMEOUT, node_binary, wait_at_most, wait_for};
use portcullis::wire::pb::v1;
use sha2::{Digest as _, Sha256};

use crate::cli::{ask, json};

/// Enough for a snapshot of several chunks.
const IMPORTED: u64 = 30_000;

/// All users have the same password, so that the test hashes once.
fn many_users() -> Result<Bytes> {
    let hash = hex::encode(Sha256::digest("salt-secret"));
    let mut file = String::from("user_id,password_hash,salt,is_superuser\n");
    for number in 0..IMPORTED {
        writeln!(file, "imported-{number:06},{hash},salt-,false")?;
    }
    Ok(Bytes::from(file))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fourth_node_joins_by_snapshot_while_writes_go_on() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 3)
        .set("raft", "keep_entries", 5)
        .start()
        .await?;
    let admin = cluster.patient_client(1).await?;
    let header = sha256_file(v1::import_users_header::Format::Csv);
    let imported = import(&admin, header, many_users()?).await?;
    assert_eq!((imported.created, imported.failed), (IMPORTED, 0));
    for id in cluster.ids() {
        take_snapshot(&cluster.patient_client(id).await?).await?;
    }

    let load = Load::start(&cluster, 2, Duration::from_millis(20))?;
    cluster.start_empty_node(4, &join_token(&admin).await?).await?;
    // The snapshot has the admin key, but not the new member.
    let listed = wait_at_most("`status --wait` at the new node", 4 * TIMEOUT, async || {
        let output = ask(&cluster, 4, &["status", "--wait", "20s", "--output", "json"], "").await?;
        json(&output).map(Some)
    })
    .await?;
    assert_eq!(listed["nodes"][3]["voter"], true, "{listed}");
    wait_for_voters(&admin, &[1, 2, 3, 4]).await?;
    let acknowledged = load.finish().await?;

    let state = cluster.agree().await?;
    assert_eq!(state.users, IMPORTED + u64::try_from(acknowledged.len())?);
    let fourth = cluster.client(4).await?;
    assert!(status(&fourth).await?.snapshot_index > 0, "the node loaded no snapshot");
    assert!(is_allowed(&fourth, "imported-029999", "secret").await?);
    all_log_in(&fourth, &acknowledged).await?;
    create_user(&fourth, "ada", "lovelace").await?;

    let removed = wait_for("the end of the promotion", async || {
        Ok(Some(
            admin
                .nodes()
                .remove_node(v1::RemoveNodeRequest {
                    id: 4,
                    compromised: false,
                })
                .await?
                .into_inner(),
        ))
    })
    .await?;
    assert_eq!((removed.voters, removed.learners), (vec![1, 2, 3], vec![]));
    cluster.node_mut(4)?.kill().await?;
    cluster.leader().await?;
    create_user(&cluster.client(2).await?, "grace", "hopper").await?;
    cluster.agree().await?;
    cluster.passed()
}
