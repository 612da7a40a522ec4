//! A node whose log output is blocked.

use std::io::{Write as _, pipe};
use std::thread;

use anyhow::Result;
use cluster_tests::calls::{create_user, is_allowed, transfer_leadership};
use cluster_tests::{Cluster, TIMEOUT, node_binary, wait_for};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_works_while_its_log_output_is_blocked() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let id = cluster.follower().await?;
    cluster.node_mut(id)?.kill().await?;
    let (_unread, mut log) = pipe()?;
    cluster.node_mut(id)?.start_with_stderr(log.try_clone()?)?;
    // Keeps the pipe full, so that the node cannot write.
    thread::spawn(move || while log.write_all(&[b'\n'; 4096]).is_ok() {});

    cluster.node_ready(id).await?;
    wait_for("the node to lead", async || {
        transfer_leadership(&cluster.client(id).await?, id).await?;
        Ok((cluster.leader().await? == id).then_some(()))
    })
    .await?;
    for other in cluster.ids() {
        let (client, name) = (cluster.client(other).await?, format!("user-{other}"));
        create_user(&client, &name, "secret").await?;
        assert!(is_allowed(&client, &name, "secret").await?);
        assert!(!is_allowed(&client, &name, "wrong").await?);
    }
    assert_eq!(cluster.leader().await?, id);

    cluster.node(id)?.terminate()?;
    let status = cluster.node_mut(id)?.exited(TIMEOUT).await?;
    assert!(status.success(), "{status}");
    cluster.passed()
}
