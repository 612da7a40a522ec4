//! Clusters whose nodes are far apart, behind thin lines, or absent.

mod absence;
mod distance;
mod receipts;
mod stolen_nodes;
mod thin_lines;
mod unreached;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, wait_for};

/// Waits until `/readyz` fails with this text.
async fn wait_for_unready(cluster: &Cluster, id: u64, text: &str) -> Result<()> {
    let url = format!("http://{}/readyz", cluster.node(id)?.http);
    wait_for(text, async || {
        let response = reqwest::get(&url).await?;
        let status = response.status();
        let body = response.text().await?;
        ensure!(status == 503 && body.contains(text), "{status}: {body}");
        Ok(Some(()))
    })
    .await
}
