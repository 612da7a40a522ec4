//! Sets the limits on guesses, and reads what the nodes have counted.

use anyhow::{Context as _, Result};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;

use crate::Cluster;

/// Sets the limits for unknown clients, known clients and addresses.
pub async fn set_limits(client: &Client, [unknown, known, address]: [u32; 3]) -> Result<v1::ClusterSettings> {
    let guess_limit = Some(v1::GuessLimit {
        unknown: Some(unknown),
        known: Some(known),
        address: Some(address),
    });
    let request = v1::UpdateSettingsRequest {
        settings: Some(v1::ClusterSettings {
            guess_limit,
            ..Default::default()
        }),
        ..Default::default()
    };
    Ok(client.nodes().update_settings(request).await?.into_inner())
}

/// For tests of other subjects that send many wrong passwords.
pub async fn turn_limits_off(client: &Client) -> Result<()> {
    set_limits(client, [0; 3]).await.map(drop)
}

/// The value of a series, such as `portcullis_remembered{kind="clients"}`.
pub async fn metric(cluster: &Cluster, node: u64, series: &str) -> Result<f64> {
    let text = reqwest::get(format!("http://{}/metrics", cluster.node(node)?.http))
        .await?
        .text()
        .await?;
    let value = text
        .lines()
        .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    Ok(value
        .with_context(|| format!("node {node} has no series `{series}`"))?
        .parse()?)
}
