//! A rolling upgrade and a rollback with two builds: each release and this source, and this source and the next version.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::{all_log_in, create_user, is_allowed, new_user};
use cluster_tests::load::Load;
use cluster_tests::other_version::propose_encoded;
use cluster_tests::{Cluster, Options, TIMEOUT, node_binary, wait_for};
use portcullis::wire::pb::v1::FinaliseRequest;
use portcullis_store::{Command, NEWEST_VERSION};

use crate::ROOT;
use crate::connected_clients::ConnectedClients;

/// Restarts a node with another program. Every login at the other nodes must succeed meanwhile. Returns their number.
async fn replace(cluster: &mut Cluster, id: u64, binary: &str) -> Result<u64> {
    let others =
        futures_util::future::try_join_all(cluster.others(id).into_iter().map(|other| cluster.client(other))).await?;
    let (mixed, mut logins) = (Duration::from_secs(std::env::var("MIXED_SECONDS")?.parse()?), 0);
    let restart = async {
        let node = cluster.node_mut(id)?;
        node.terminate()?;
        ensure!(node.exited(TIMEOUT).await?.success());
        node.binary = binary.into();
        node.start()?;
        cluster.node_ready(id).await?;
        let (client, ready) = (cluster.client(id).await?, Instant::now());
        while ready.elapsed() < mixed {
            ensure!(is_allowed(&client, "ada", "pw").await?);
        }
        Ok(())
    };
    let log_in = async {
        for client in others.iter().cycle() {
            ensure!(is_allowed(client, "ada", "pw").await?);
            logins += 1;
        }
        Ok(())
    };
    tokio::select! { result = restart => result?, result = log_in => result? }
    Ok(logins)
}

async fn finalise(cluster: &Cluster) -> Result<u32> {
    Ok(cluster
        .client(1)
        .await?
        .nodes()
        .finalise(FinaliseRequest {})
        .await?
        .into_inner()
        .cluster_version)
}

/// Each node takes a write, and each other node its retry. The two can run different releases.
async fn write_and_retry(cluster: &Cluster, step: &str) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for first in cluster.ids() {
        let (name, mut revisions) = (format!("{step}-{first}"), BTreeSet::new());
        for id in [first].into_iter().chain(cluster.others(first)) {
            let user = wait_for("a write", async || {
                let mut users = cluster.try_client(id).await?.users();
                Ok(Some(users.create(new_user(&name, &name, &name)).await?))
            });
            revisions.insert(user.await?.into_inner().revision);
        }
        ensure!(revisions.len() == 1, "`{name}` was written at {revisions:?}");
        names.push(name);
    }
    Ok(names)
}

/// A release that `cluster-tests/upgrade` has built.
struct Release {
    name: &'static str,
    /// The newest cluster version that it knows.
    cluster_version: u32,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the build of the release: run cluster-tests/upgrade"]
async fn an_upgrade_from_0_1_0_and_back_under_load_loses_nothing() -> Result<()> {
    upgrade_from(Release {
        name: "0.1.0",
        cluster_version: 1,
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the build of the release: run cluster-tests/upgrade"]
async fn an_upgrade_from_0_2_0_and_back_under_load_loses_nothing() -> Result<()> {
    upgrade_from(Release {
        name: "0.2.0",
        cluster_version: 2,
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the build of the release: run cluster-tests/upgrade"]
async fn an_upgrade_from_0_3_0_and_back_under_load_loses_nothing() -> Result<()> {
    upgrade_from(Release {
        name: "0.3.0",
        cluster_version: 3,
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the build of the release: run cluster-tests/upgrade"]
async fn an_upgrade_from_0_4_0_and_back_under_load_loses_nothing() -> Result<()> {
    upgrade_from(Release {
        name: "0.4.0",
        cluster_version: 4,
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the build of the release: run cluster-tests/upgrade"]
async fn an_upgrade_from_0_5_0_and_back_under_load_loses_nothing() -> Result<()> {
    upgrade_from(Release {
        name: "0.5.0",
        cluster_version: 5,
    })
    .await
}

async fn upgrade_from(release: Release) -> Result<()> {
    let old = &*format!("{ROOT}/target/releases/portcullis-{}", release.name);
    let new = node_binary!();
    let mut cluster = Options::new(old, 3).with_small_snapshots().start().await?;
    create_user(&cluster.client(1).await?, "ada", "pw").await?;
    cluster.agree().await?;
    let mut connected = ConnectedClients::start(&cluster, release.name).await?;
    let (load, mut users, mut logins) = (Load::start(&cluster, 2, Duration::from_millis(20))?, Vec::new(), 0);
    for (round, binary) in [new, old, new].into_iter().enumerate() {
        for id in cluster.ids() {
            connected.connect_more(&cluster).await?;
            logins += replace(&mut cluster, id, binary).await?;
            users.extend(write_and_retry(&cluster, &format!("step-{round}-{id}")).await?);
            connected.check().await?;
        }
    }
    let finalised = wait_for("the end of the upgrade", async || finalise(&cluster).await.map(Some)).await?;
    ensure!(finalised == NEWEST_VERSION);
    // Each node now replays a log, and opens a state, that both programs have written.
    for id in cluster.ids() {
        connected.connect_more(&cluster).await?;
        connected.check().await?;
        logins += replace(&mut cluster, id, new).await?;
        users.extend(write_and_retry(&cluster, &format!("finalised-{id}")).await?);
    }
    println!(
        "{} clients of Mosquitto have kept their topics",
        connected.check().await?
    );
    let acknowledged = load.finish().await?;
    ensure!(
        acknowledged.len() >= 50,
        "only {} writes were acknowledged",
        acknowledged.len()
    );
    users.extend(acknowledged);
    cluster.agree().await?;
    all_log_in(&cluster.client(3).await?, &users).await?;
    println!("{} writes and {logins} logins, none lost or failed", users.len());

    let node = cluster.node_mut(3)?;
    node.kill().await?;
    node.binary = old.into();
    node.start()?;
    // A release that knows the cluster version can still return. An older one must refuse the folder, and leave it usable.
    if release.cluster_version < finalised {
        ensure!(!node.exited(TIMEOUT).await?.success(), "the release has started");
        node.binary = new.into();
        node.start()?;
    }
    cluster.node_ready(3).await?;
    cluster.agree().await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a second build: run cluster-tests/upgrade"]
async fn an_upgrade_and_a_rollback_under_load_lose_nothing() -> Result<()> {
    let (old, new) = (node_binary!(), &*format!("{ROOT}/target/next-version"));
    // The variant after the last one of this build.
    let is_unknown = |variant: &u8| {
        matches!(
            postcard::from_bytes::<Command>(&[*variant]),
            Err(postcard::DeserializerError::Custom(_))
        )
    };
    let new_command = u32::from((0..128).find(is_unknown).context("every variant is known")?);
    let mut cluster = Options::new(old, 3).with_small_snapshots().start().await?;
    create_user(&cluster.client(1).await?, "ada", "pw").await?;
    cluster.agree().await?;
    let (load, mut logins) = (Load::start(&cluster, 2, Duration::from_millis(20))?, 0);
    for binary in [new, old, new] {
        for id in cluster.ids() {
            logins += replace(&mut cluster, id, binary).await?;
            ensure!(
                propose_encoded(&cluster, new_command).await.is_err(),
                "the new command was accepted too early"
            );
            if binary == new && id < 3 {
                ensure!(
                    finalise(&cluster)
                        .await
                        .is_err_and(|error| error.to_string().contains("runs an older release"))
                );
            }
        }
    }
    ensure!(
        wait_for("the end of the upgrade", async || finalise(&cluster).await.map(Some)).await? == NEWEST_VERSION + 1
    );
    propose_encoded(&cluster, new_command).await?;
    let users = load.finish().await?;
    cluster.agree().await?;
    all_log_in(&cluster.client(3).await?, &users).await?;
    println!("{} writes and {logins} logins, none lost or failed", users.len());

    let node = cluster.node_mut(3)?;
    node.kill().await?;
    node.binary = old.into();
    node.start()?;
    ensure!(!node.exited(TIMEOUT).await?.success() && node.log().contains("newer release"));
    cluster.passed()
}
