//! The status of all nodes and authenticators in one call.

use anyhow::{Result, ensure};
use cluster_tests::calls::{BUILT_IN, authenticator_status, login};
use cluster_tests::{Options, node_binary, wait_for};
use portcullis::wire::Client;
use portcullis::wire::pb::{millis, v1};

pub(super) async fn cluster_status(client: &Client) -> Result<v1::ClusterStatus> {
    Ok(client
        .nodes()
        .get_cluster_status(v1::GetClusterStatusRequest {})
        .await?
        .into_inner())
}

fn total(status: &v1::ClusterStatus) -> v1::Metrics {
    status.authenticators[0].status.clone().unwrap().total.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_has_the_sums_of_all_nodes_and_names_a_frozen_one() -> Result<()> {
    let cluster = Options::new(node_binary!(), 3).start().await?;
    let frozen = cluster.follower().await?;
    let client = cluster.client(cluster.others(frozen)[0]).await?;
    let mut sent = 0;
    let peak = wait_for("a rate above the peak of each node", async || {
        for id in cluster.ids() {
            login(&cluster.client(id).await?, "nobody", "pw").await?;
            sent += 1;
        }
        let status = authenticator_status(&client, BUILT_IN).await?;
        let total = status.total.unwrap();
        assert!(total.rate_max >= total.rate, "{total:?}");
        let mut nodes = status.nodes.iter().flat_map(|node| &node.metrics);
        Ok(nodes.all(|node| node.rate_max < total.rate).then_some(total.rate))
    })
    .await?;
    let counted = wait_for("all logins", async || {
        let total = total(&cluster_status(&client).await?);
        Ok((total.total == sent).then_some(total))
    })
    .await?;

    cluster.node(frozen)?.pause()?;
    let status = wait_for("the name of the frozen node", async || {
        let status = cluster_status(&client).await?;
        Ok((status.silent_nodes == [frozen]).then_some(status))
    })
    .await?;
    assert!(
        total(&status).total == sent && total(&status).rate_max >= peak,
        "{status:?}"
    );
    for node in &status.authenticators[0].status.as_ref().unwrap().nodes {
        assert_eq!(node.answered, node.node != frozen.to_string());
        assert!(node.metrics.as_ref().unwrap().counted_since.is_some());
    }

    cluster.node(frozen)?.resume()?;
    let reset = v1::ResetMetricsRequest {
        id: BUILT_IN.into(),
        ..Default::default()
    };
    wait_for("new counts and a new peak", async || {
        client.authenticators().reset_metrics(reset.clone()).await?;
        let total = total(&cluster_status(&client).await?);
        ensure!(total.counted_since.map(millis) > counted.counted_since.map(millis));
        Ok((total.total == 0 && total.rate_max == 0.0).then_some(()))
    })
    .await?;
    cluster.passed()
}
