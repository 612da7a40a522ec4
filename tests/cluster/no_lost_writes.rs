//! Acknowledged writes survive leader failures.

use std::env;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::calls::all_log_in;
use cluster_tests::load::Load;
use cluster_tests::{Cluster, node_binary, wait_for};

/// Number of kills, for longer runs.
const KILLS: &str = "PORTCULLIS_TEST_KILLS";
const WRITERS: u32 = 4;
/// More than can be on their way from the leader before.
const WRITES_PER_KILL: u32 = 2 * WRITERS;
const INTERVAL: Duration = Duration::from_millis(50);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_acknowledged_write_is_lost_when_leaders_are_killed() -> Result<()> {
    let kills: u32 = match env::var(KILLS) {
        Ok(kills) => kills.parse().with_context(|| format!("`{KILLS}` is not a number"))?,
        Err(_) => 3,
    };
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let load = Load::start(&cluster, WRITERS, INTERVAL)?;
    for _ in 0..kills {
        // Each leader acknowledges writes that can be lost with it.
        let (leader, before) = (cluster.leader().await?, load.acknowledged());
        wait_for("the leader to acknowledge writes", async || {
            Ok((load.acknowledged() >= before + WRITES_PER_KILL).then_some(()))
        })
        .await?;
        cluster.node_mut(leader)?.kill().await?;
        cluster.leader().await?;
        cluster.node_mut(leader)?.start()?;
        // A quorum must remain after the next kill.
        cluster.ready().await?;
    }
    let acknowledged = load.finish().await?;
    assert!(acknowledged.len() >= usize::try_from(kills * WRITES_PER_KILL)?);
    cluster.agree().await?;
    for id in cluster.ids() {
        all_log_in(&cluster.client(id).await?, &acknowledged)
            .await
            .with_context(|| format!("on node {id}"))?;
    }
    eprintln!("{} users were acknowledged over {kills} kills", acknowledged.len());
    cluster.passed()
}
