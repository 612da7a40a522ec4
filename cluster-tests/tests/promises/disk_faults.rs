//! Disks that are slow, that fail outside the journal, or that lose the data folder of a running node.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::calls::create_user;
use cluster_tests::slow_disk::SlowDisk;
use cluster_tests::{Cluster, Options, node_binary};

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
