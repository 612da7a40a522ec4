//! Disks that are slow, that fail outside the journal, or that lose the data folder of a running node.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::calls::{all_log_in, create_user, status, take_snapshot};
use cluster_tests::journal_fault::JournalFault;
use cluster_tests::slow_disk::SlowDisk;
use cluster_tests::{Cluster, Options, let_pass, node_binary, wait_for};

use crate::shell::Shell;
use crate::sites::wait_for_output;

async fn metric(cluster: &Cluster, id: u64, name: &str) -> Result<f64> {
    let http = reqwest::Client::builder().no_proxy().build()?;
    let url = format!("http://{}/metrics", cluster.node(id)?.http);
    let text = http.get(url).send().await?.text().await?;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    Ok(value.with_context(|| format!("there is no metric `{name}`"))?.parse()?)
}

async fn form(cluster: &mut Cluster) -> Result<()> {
    cluster.start_all()?;
    cluster.initialize().await?;
    cluster.ready().await?;
    cluster.create_built_in().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_and_a_metric_name_a_slow_disk() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 1).prepare().await?;
    let disk = SlowDisk::of(cluster.node_mut(1)?)?;
    form(&mut cluster).await?;

    disk.delay_syncs(Duration::from_millis(260))?;
    let client = cluster.client(1).await?;
    for name in ["ada", "grace", "joan"] {
        create_user(&client, name, "secret").await?;
    }
    wait_for_output(&Shell::new(&cluster, 1)?, "doctor", "its disk is slow").await?;
    let quick = metric(&cluster, 1, "portcullis_disk_sync_duration_seconds_bucket{le=\"0.25\"}").await?;
    let all = metric(&cluster, 1, "portcullis_disk_sync_duration_seconds_count").await?;
    assert!(all - quick >= 3.0, "{quick} of {all} syncs were quick");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_an_error_of_sled_a_node_serves_from_memory_and_keeps_its_log() -> Result<()> {
    let options = Options::new(node_binary!(), 1).set("raft", "keep_entries", 0);
    let mut cluster = options.prepare().await?;
    let fault = JournalFault::build()?;
    fault.prepare_for(cluster.node_mut(1)?, "/state/tables-");
    form(&mut cluster).await?;
    let client = cluster.client(1).await?;
    let mut names = Vec::new();
    let mut add_user = async || {
        let name = format!("user-{}", names.len());
        create_user(&client, &name, &name).await?;
        names.push(name);
        anyhow::Ok(())
    };

    fault.trigger()?;
    wait_for("an error of sled", async || {
        add_user().await?;
        Ok(cluster.node(1)?.log().contains("database not written").then_some(()))
    })
    .await?;
    fault.repair()?;
    add_user().await?;
    take_snapshot(&client).await?;
    add_user().await?;
    all_log_in(&client, &names).await?;
    let code = wait_for_output(&Shell::new(&cluster, 1)?, "status", "cannot write its folder").await?;
    assert_eq!(code, Some(1));
    assert_eq!(metric(&cluster, 1, "portcullis_store_failing").await?, 1.0);
    // A healthy node purges within a quarter of this time.
    let_pass(Duration::from_secs(1)).await;
    assert_eq!(status(&client).await?.purged_index, 0);

    cluster.node_mut(1)?.kill().await?;
    cluster.start_all()?;
    cluster.ready().await?;
    all_log_in(&cluster.client(1).await?, &names).await?;
    wait_for("a purge", async || {
        Ok((status(&client).await?.purged_index > 0).then_some(()))
    })
    .await?;
    assert_eq!(metric(&cluster, 1, "portcullis_store_failing").await?, 0.0);
    cluster.passed()
}
