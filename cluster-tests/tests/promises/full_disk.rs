//! A full disk.

use anyhow::{Result, bail};
use cluster_tests::calls::{
    create_built_in, create_operator, create_user, delete_user, is_allowed, reason_of, status, take_snapshot,
};
use cluster_tests::small_disk::{SmallDisk, ran_with_own_mounts};
use cluster_tests::{Options, node_binary, wait_for};
use portcullis::wire::Client;
use portcullis::wire::pb::v1::Role;
use serde_json::json;
use tonic::Code;

use crate::cli::succeed;

const MIB: u64 = 1 << 20;

/// Waits until the node has noticed that its disk is full, and checks that new users are refused with a helpful error.
async fn refuses_new_users(client: &Client) -> Result<()> {
    wait_for("the full disk to be noticed", async || {
        Ok(status(client).await?.disk_low.then_some(()))
    })
    .await?;
    let Err(refused) = create_user(client, "grace", "hopper").await else {
        bail!("a user was created on a full disk");
    };
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
    assert_eq!(reason_of(&refused), "DISK_FULL");
    assert!(refused.message().contains("node 1"), "{refused}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_full_disk_answers_logins_and_starts() -> Result<()> {
    if ran_with_own_mounts("full_disk::a_node_with_a_full_disk_answers_logins_and_starts")? {
        return Ok(());
    }
    let options = Options::new(node_binary!(), 1).set("node", "min_free_bytes", 16 * i64::try_from(MIB)?);
    let mut cluster = options.prepare().await?;
    let disk = SmallDisk::mount(cluster.node(1)?.data_dir(), 96 * MIB)?;
    cluster.start_all()?;
    cluster.initialize().await?;
    cluster.ready().await?;
    let client = cluster.client(1).await?;
    create_built_in(&client, json!({})).await?;
    for name in ["ada", "joan"] {
        create_user(&client, name, "secret").await?;
    }
    let broker = create_operator(&client, "broker", Role::Client).await?;
    let broker = broker.operator.unwrap_or_default();

    disk.fill(8 * MIB)?;
    refuses_new_users(&client).await?;
    assert!(is_allowed(&client, "ada", "secret").await?);
    succeed(&cluster, &["user", "update", "joan", "--disabled", "true"]).await?;
    assert!(!is_allowed(&client, "joan", "secret").await?);
    succeed(&cluster, &["operator", "rotate", &broker.id]).await?;
    delete_user(&client, "joan").await?;
    assert!(take_snapshot(&client).await.is_err());
    let node = status(&client).await?;
    assert!(node.disk_low && !node.snapshot_error.is_empty(), "{node:?}");

    cluster.node_mut(1)?.kill().await?;
    disk.fill(0)?;
    cluster.node_mut(1)?.start()?;
    cluster.ready().await?;
    let client = cluster.client(1).await?;
    assert!(is_allowed(&client, "ada", "secret").await?);
    refuses_new_users(&client).await?;

    disk.empty()?;
    wait_for("writes to work again", async || {
        Ok(Some(create_user(&client, "grace", "hopper").await?))
    })
    .await?;
    cluster.passed()
}
