//! Cluster formation and full restarts.

use anyhow::Result;
use cluster_tests::calls::{create_user, is_allowed, list_nodes, login, reason_of};
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use portcullis::wire::pb::v1;
use tonic::Code;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_survives_a_full_restart_and_is_never_initialised_again() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let client = cluster.client(1).await?;
    let before = wait_for("reports of three voters", async || {
        let listed = list_nodes(&client).await?;
        let heard = listed.nodes.iter().filter(|node| node.voter && node.answered).count();
        Ok((heard == 3).then_some(listed))
    })
    .await?;
    create_user(&cluster.client(1).await?, "ada", "lovelace").await?;
    let state = cluster.agree().await?;

    for id in cluster.ids() {
        cluster.node_mut(id)?.kill().await?;
    }
    // A lone node cannot know how old its data is. Two of three can.
    cluster.node_mut(1)?.start()?;
    let refused = login(&cluster.client(1).await?, "ada", "lovelace").await.unwrap_err();
    assert_eq!(reason_of(&refused), "NOT_READY");
    assert!(
        refused.message().contains("a majority of the voters must run"),
        "{refused}"
    );
    cluster.node_mut(2)?.start()?;
    cluster.ready().await?;
    cluster.start_all()?;
    cluster.ready().await?;

    let after = list_nodes(&cluster.client(1).await?).await?;
    assert_eq!(after.cluster_id, before.cluster_id);
    assert!(cluster.agree().await?.applied_index >= state.applied_index);
    for id in cluster.ids() {
        assert!(
            is_allowed(&cluster.client(id).await?, "ada", "lovelace").await?,
            "node {id}"
        );
    }
    create_user(&cluster.client(2).await?, "grace", "hopper").await?;
    a_cluster_is_initialised_only_once(&cluster).await?;
    cluster.passed()
}

async fn a_cluster_is_initialised_only_once(cluster: &Cluster) -> Result<()> {
    for id in cluster.ids() {
        let again = cluster
            .client(id)
            .await?
            .nodes()
            .init_cluster(v1::InitClusterRequest::default())
            .await;
        assert_eq!(
            again.err().map(|status| status.code()),
            Some(Code::FailedPrecondition),
            "node {id}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_cluster_neither_allows_nor_denies() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 1).prepare().await?;
    cluster.start_all()?;
    cluster.client(1).await?;
    // The node does not know its operators yet. The error must not say that the key is wrong.
    let client = cluster.client_with_key(1, Some("pck_nobody_knows".into())).await?;
    let response = login(&client, "ada", "lovelace").await;
    let Err(status) = response else {
        panic!("the login was decided: {response:?}")
    };
    assert_eq!(status.code(), Code::Unavailable, "{status:?}");
    assert_eq!(reason_of(&status), "NOT_READY");
    cluster.passed()
}
