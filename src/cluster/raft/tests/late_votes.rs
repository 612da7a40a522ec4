//! Elections whose votes take longer than the election timeout. The transport simulates the slow disks.

use std::time::Duration;

use super::test_cluster::{TestCluster, wait_until};

/// Stops the leader of three voters. Returns the other two, and its term.
async fn lose_leader(cluster: &TestCluster, vote_delay: Duration) -> (Vec<u64>, u64) {
    *cluster.vote_delay.lock() = vote_delay;
    let leader = cluster.leader_id().await;
    let term = cluster.node(leader).term();
    cluster.stop_node(leader).await;
    let others = (1..=3).filter(|id| *id != leader).collect();
    (others, term)
}

#[tokio::test(flavor = "multi_thread")]
async fn no_campaign_overtakes_a_candidate_whose_voters_wait_for_their_disks() {
    let cluster = TestCluster::start(&[1, 2, 3]).await;
    cluster.write(7..8).await;
    for id in [1, 2, 3] {
        cluster.node(id).set_slowest_sync(5000);
    }
    let (_, term) = lose_leader(&cluster, Duration::from_secs(4)).await;
    assert_eq!(cluster.leader().await.term(), term + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_candidate_campaigns_again_if_its_votes_take_longer_than_the_disks_explain() {
    let cluster = TestCluster::start(&[1, 2, 3]).await;
    cluster.write(7..8).await;
    let (others, term) = lose_leader(&cluster, Duration::from_hours(1)).await;
    wait_until("a second campaign begins", || {
        others.iter().any(|id| cluster.node(*id).term() > term + 1)
    })
    .await;

    *cluster.vote_delay.lock() = Duration::ZERO;
    cluster.write(8..9).await;
}
