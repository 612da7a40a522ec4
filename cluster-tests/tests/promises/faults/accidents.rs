//! After an accident, a node repairs itself or gives advice. The tests follow that advice.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::calls::{all_log_in, create_user};
use cluster_tests::command_line::{ask, local};
use cluster_tests::{Cluster, TIMEOUT, node_binary, wait_for};

async fn start_with_a_user() -> Result<Cluster> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    create_user(&cluster.client(1).await?, "ada", "ada").await?;
    cluster.agree().await?;
    Ok(cluster)
}

async fn start_and_log_in(cluster: &mut Cluster) -> Result<()> {
    cluster.start_all()?;
    cluster.ready().await?;
    for id in cluster.ids() {
        all_log_in(&cluster.client(id).await?, &["ada".into()]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_two_lost_disks_every_node_names_the_restore() -> Result<()> {
    let mut cluster = start_with_a_user().await?;
    for id in [1, 2] {
        cluster.node_mut(id)?.kill().await?;
        cluster.node(id)?.wipe()?;
    }
    cluster.start_all()?;
    for id in cluster.ids() {
        for command in ["status", "doctor"] {
            wait_for("the advice", async || {
                let output = ask(&cluster, id, &[command], "").await?;
                let text = String::from_utf8([output.stdout, output.stderr].concat())?;
                ensure!(
                    text.contains("restore`") && !text.contains("init`"),
                    "{command} at node {id}: {text}"
                );
                Ok(Some(()))
            })
            .await?;
        }
    }

    cluster.node_mut(3)?.kill().await?;
    let folder = cluster.node(3)?.data_dir();
    local(&cluster, 3, &["restore", "--yes", &folder.to_string_lossy()], "").await?;
    start_and_log_in(&mut cluster).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_others_replace_a_damaged_root_key_and_a_node_with_a_damaged_key() -> Result<()> {
    let mut cluster = start_with_a_user().await?;
    let folder = cluster.node(2)?.data_dir();
    let root_key = fs::read(folder.join("root.key"))?;
    cluster.node_mut(2)?.kill().await?;
    fs::write(folder.join("root.key"), [0x9f; 65])?;
    start_and_log_in(&mut cluster).await?;
    assert_eq!(fs::read(folder.join("root.key"))?, root_key);

    cluster.node_mut(2)?.kill().await?;
    fs::write(folder.join("identity/current.pem"), "")?;
    cluster.start_all()?;
    cluster.node_mut(2)?.exited(TIMEOUT).await?;
    cluster.wait_for_log(2, "start it with an empty data folder").await?;
    cluster.node(2)?.wipe()?;
    start_and_log_in(&mut cluster).await?;
    cluster.passed()
}
