//! Shutdown.

use anyhow::{Context as _, Result};
use cluster_tests::calls::{create_user, is_allowed};
use cluster_tests::{Cluster, Options, TIMEOUT, node_binary, wait_for};
use tonic::transport::Endpoint;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminated_leader_transfers_leadership_and_exits() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 3)
        .set("node", "drain_ms", 0)
        .start()
        .await?;
    let leader = cluster.leader().await?;
    let channel = Endpoint::from_shared(format!("http://{}", cluster.node(leader)?.api))?
        .connect()
        .await?;
    let request = HealthCheckRequest { service: String::new() };
    let mut health = HealthClient::new(channel).watch(request).await?.into_inner();
    let now = health.message().await?.context("no health status")?;
    assert_eq!(now.status(), ServingStatus::Serving);

    cluster.node(leader)?.terminate()?;
    let next = health
        .message()
        .await
        .ok()
        .flatten()
        .context("the health service reported no change")?;
    assert_eq!(next.status(), ServingStatus::NotServing);
    // No election timeout: leadership was transferred.
    let others = cluster.others(leader);
    let successor = cluster.leader_among(&others).await?;
    assert_ne!(successor, leader);
    create_user(&cluster.client(successor).await?, "ada", "lovelace").await?;
    let status = cluster.node_mut(leader)?.exited(TIMEOUT).await?;
    assert!(status.success(), "{status}");

    cluster.node_mut(leader)?.start()?;
    cluster.ready().await?;
    cluster.agree().await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_quorum_stops_in_time() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let leader = cluster.leader().await?;
    for other in cluster.others(leader) {
        cluster.node_mut(other)?.kill().await?;
    }
    cluster.node(leader)?.terminate()?;
    let status = cluster.node_mut(leader)?.exited(TIMEOUT).await?;
    assert!(status.success(), "{status}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_node_behind_a_load_balancer_drains_and_it_answers_logins_meanwhile() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 1)
        .set("node", "drain_ms", 600_000)
        .start()
        .await?;
    create_user(&cluster.client(1).await?, "ada", "lovelace").await?;
    cluster.add_learner(2).await?;
    let url = format!("http://{}/readyz", cluster.node(2)?.http);
    reqwest::get(&url).await?;

    cluster.node(2)?.terminate()?;
    wait_for("the node to fail its check", async || {
        let text = reqwest::get(&url).await?.text().await?;
        Ok(text.contains("it is stopping").then_some(()))
    })
    .await?;
    assert!(is_allowed(&cluster.client(2).await?, "ada", "lovelace").await?);
    // A second signal ends the drain, and nothing has checked node 1.
    for id in [2, 1] {
        cluster.node(id)?.terminate()?;
        assert!(cluster.node_mut(id)?.exited(TIMEOUT).await?.success());
    }
    cluster.passed()
}
