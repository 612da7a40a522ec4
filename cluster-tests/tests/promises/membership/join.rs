//! Adding nodes.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use cluster_tests::calls::{
    all_log_in, create_user, import, is_allowed, join_token, list_nodes, sha256_file, shorten_log, status,
    wait_for_voters,
};
use cluster_tests::load::Load;
use cluster_tests::ports::PortBlock;
use cluster_tests::{Cluster, Options, TIMEOUT, node_binary, wait_at_most, wait_for};
use portcullis::wire::pb::v1;
use sha2::{Digest as _, Sha256};

use crate::command_line::cli::{ask, json};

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
        shorten_log(&cluster.patient_client(id).await?, 5).await?;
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
    // The last write of each writer can have been applied without an answer.
    let least = IMPORTED + u64::try_from(acknowledged.len())?;
    assert!((least..=least + 2).contains(&state.users), "{} users", state.users);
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

/// Prepares a node that is to join through node 1, and leaves it stopped. Its token admits no node.
pub(crate) async fn prepare_node(cluster: &mut Cluster, id: u64) -> Result<()> {
    let token = v1::JoinToken {
        token: "pcj_00_00".into(),
        peer_address: cluster.node(1)?.peer.to_string(),
        ttl: None,
    };
    cluster.start_empty_node(id, &token).await?;
    cluster.client(id).await?;
    cluster.node_mut(id)?.kill().await?;
    cluster.node(id)?.wipe()
}

/// Starts a node from [`prepare_node`] with a valid token.
pub(crate) async fn start_with_token(cluster: &mut Cluster, id: u64) -> Result<()> {
    let token = join_token(&cluster.client(1).await?).await?.token;
    let node = cluster.node_mut(id)?;
    std::fs::write(node.config_file().with_file_name("token"), token)?;
    node.start()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_wrong_address_is_not_admitted_and_joins_when_it_is_corrected() -> Result<()> {
    const ADVERTISE: &str = "PORTCULLIS__PEER__ADVERTISE";
    let (mut cluster, mut ports) = (Cluster::start(node_binary!(), 1).await?, PortBlock::reserve()?);
    let (admin, wrong) = (cluster.client(1).await?, ports.take()?.to_string());
    prepare_node(&mut cluster, 2).await?;
    cluster.node_mut(2)?.set_environment(ADVERTISE, wrong.as_ref());
    start_with_token(&mut cluster, 2).await?;
    cluster
        .wait_for_log(2, &format!("cannot reach the new node at `{wrong}`"))
        .await?;
    assert_eq!(list_nodes(&admin).await?.nodes.len(), 1);

    let node = cluster.node_mut(2)?;
    node.kill().await?;
    let right = node.peer.to_string();
    node.set_environment(ADVERTISE, right.as_ref());
    node.start()?;
    cluster.node_ready(2).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adding_a_node_by_its_address_explains_join_tokens() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let peer_address = cluster.node(1)?.peer.to_string();
    let output = ask(&cluster, 1, &["cluster", "add", "2", &peer_address], "").await?;
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && errors.contains("portcullis cluster join-token"),
        "{errors}"
    );
    let help = ask(&cluster, 1, &["cluster", "--help"], "").await?;
    assert!(!String::from_utf8_lossy(&help.stdout).contains("  add "));

    let request = v1::AddNodeRequest { id: 2, peer_address };
    #[expect(deprecated, reason = "released programs can still call this method")]
    let refused = cluster.client(1).await?.nodes().add_node(request).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::FailedPrecondition);
    assert!(refused.message().contains("CreateJoinToken"), "{refused}");
    cluster.passed()
}
