//! A full disk, and space that comes back.

use anyhow::{Result, bail};
use cluster_tests::calls::{
    create_built_in, create_operator, create_user, delete_user, import, is_allowed, reason_of, sha256_file, status,
    take_snapshot,
};
use cluster_tests::small_disk::{SmallDisk, ran_with_own_mounts};
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use portcullis::wire::Client;
use portcullis::wire::pb::v1::Role;
use portcullis::wire::pb::v1::import_users_header::Format;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tonic::Code;

use crate::command_line::cli::succeed;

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
    if ran_with_own_mounts("faults::full_disk::a_node_with_a_full_disk_answers_logins_and_starts")? {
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
    let backups = tempfile::tempdir()?;
    succeed(
        &cluster,
        &[
            "cluster",
            "backup",
            &backups.path().join("small.snap").to_string_lossy(),
        ],
    )
    .await?;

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

/// Imports users of about 8 KiB that hardly compress.
async fn import_large_users(cluster: &Cluster, count: u32) -> Result<()> {
    let noise = |seed: String| hex::encode(Sha256::digest(seed));
    let users = (0..count).map(|user| {
        let value = |key| (0..15).map(|part| noise(format!("{user} {key} {part}"))).collect::<String>();
        let attributes: serde_json::Map<_, _> = (0..8).map(|key| (format!("a{key}"), value(key).into())).collect();
        json!({"user_id": format!("large-{user}"), "password_hash": noise(user.to_string()), "salt": "s", "attributes": attributes})
    });
    let file = serde_json::to_vec(&users.collect::<Vec<_>>())?;
    let done = import(
        &cluster.patient_client(1).await?,
        sha256_file(Format::Json),
        file.into(),
    )
    .await?;
    assert_eq!(done.created, u64::from(count), "{done:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_data_gets_the_space_of_the_older_snapshot_or_a_clear_error() -> Result<()> {
    if ran_with_own_mounts("faults::full_disk::large_data_gets_the_space_of_the_older_snapshot_or_a_clear_error")? {
        return Ok(());
    }
    let options = Options::new(node_binary!(), 1).set("node", "min_free_bytes", 32 * i64::try_from(MIB)?);
    let mut cluster = options.prepare().await?;
    let disk = SmallDisk::mount(cluster.node(1)?.data_dir(), 512 * MIB)?;
    cluster.start_all()?;
    cluster.initialize().await?;
    cluster.create_built_in().await?;
    import_large_users(&cluster, 3000).await?;
    let client = cluster.patient_client(1).await?;

    disk.fill(10 * MIB)?;
    let refused = take_snapshot(&client).await.unwrap_err();
    assert!(refused.message().contains("`node.min_free_bytes`"), "{refused}");
    assert!(!status(&client).await?.snapshot_error.is_empty());

    disk.empty()?;
    for name in ["large-0", "large-1"] {
        wait_for("a snapshot", async || Ok(Some(take_snapshot(&client).await?))).await?;
        delete_user(&client, name).await?;
    }
    disk.fill(10 * MIB)?;
    take_snapshot(&client).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_data_gives_its_space_back_after_its_deletion_and_a_restart() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 1).await?;
    import_large_users(&cluster, 6000).await?;
    let client = cluster.patient_client(1).await?;
    create_user(&client, "ada", "secret").await?;
    take_snapshot(&client).await?;
    let with_users = cluster.node(1)?.data_mib()?;

    succeed(&cluster, &["user", "bulk", "delete", "--prefix", "large-", "--yes"]).await?;
    wait_for("the space to come back", async || {
        cluster.node(1)?.terminate()?;
        cluster.node_mut(1)?.exited(cluster_tests::TIMEOUT).await?;
        cluster.start_all()?;
        cluster.ready().await?;
        let used = cluster.node(1)?.data_mib()?;
        anyhow::ensure!(used < with_users / 5, "{used} of {with_users} MiB are still used");
        Ok(Some(()))
    })
    .await?;

    // The compacted files take writes, and survive a crash.
    create_user(&cluster.client(1).await?, "joan", "secret").await?;
    cluster.node_mut(1)?.kill().await?;
    cluster.start_all()?;
    cluster.ready().await?;
    for name in ["ada", "joan"] {
        assert!(is_allowed(&cluster.client(1).await?, name, "secret").await?);
    }
    assert!(!cluster.node(1)?.log().contains("store rebuilt"));
    cluster.passed()
}
