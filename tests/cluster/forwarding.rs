//! Forwarding of writes to the leader.

use anyhow::Result;
use cluster_tests::calls::{authenticate, create_user, credentials, delete_user};
use cluster_tests::{Cluster, Options, node_binary};
use portcullis::wire::pb::v1;
use tonic::Code;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_forwards_writes_to_the_leader_and_returns_its_errors() -> Result<()> {
    let cluster = Options::new(node_binary!(), 3).with_steady_leader().start().await?;
    a_write_on_a_follower_is_seen_on_all_nodes(&cluster).await?;
    a_follower_returns_the_leaders_refusal_unchanged(&cluster).await?;
    cluster.passed()
}

async fn a_write_on_a_follower_is_seen_on_all_nodes(cluster: &Cluster) -> Result<()> {
    let follower = cluster.patient_client(cluster.follower().await?).await?;
    let user = create_user(&follower, "ada", "lovelace").await?;
    assert!(user.revision > 0);
    for id in cluster.ids() {
        let mut request = credentials("ada", "lovelace");
        request.min_revision = user.revision;
        let response = authenticate(&cluster.patient_client(id).await?, request).await?;
        assert_eq!(response.decision(), v1::Decision::Allow, "node {id}");
        assert!(response.revision >= user.revision);
    }
    Ok(())
}

async fn a_follower_returns_the_leaders_refusal_unchanged(cluster: &Cluster) -> Result<()> {
    let follower = cluster.patient_client(cluster.follower().await?).await?;
    let user = create_user(&follower, "grace", "lovelace").await?;
    let twice = create_user(&follower, "grace", "other").await;
    assert_eq!(twice.err().map(|status| status.code()), Some(Code::AlreadyExists));

    let stale = v1::DeleteUserRequest {
        user_id: "grace".into(),
        if_revision: user.revision + 1,
        ..v1::DeleteUserRequest::default()
    };
    let refused = follower
        .users()
        .delete(stale)
        .await
        .expect_err("the revision does not match");
    assert_eq!(refused.code(), Code::Aborted);
    assert_eq!(cluster_tests::calls::reason_of(&refused), "REVISION_MISMATCH");
    delete_user(&follower, "grace").await?;
    cluster.agree().await?;
    Ok(())
}
