//! Full disks, and snapshots that cannot be written.

use super::test_cluster::{TIMEOUT, TestCluster, envelope, wait_until};
use crate::raft::ProposeError;

/// More free bytes than any disk has.
const FULL: u64 = u64::MAX;

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_snapshot_is_retried_while_the_node_keeps_working() {
    let cluster = TestCluster::start(&[1]).await;
    let leader = cluster.leader().await;
    cluster.write(6..7).await;
    wait_until("an entry is applied", || leader.status().applied_index > 0).await;
    cluster.break_snapshots(1);
    let refused = leader.take_snapshot(TIMEOUT).await.unwrap_err();
    assert!(matches!(refused, ProposeError::Refused(_)), "{refused}");
    assert!(leader.snapshot_error().is_some());
    leader.propose(envelope(7), TIMEOUT).await.unwrap();

    cluster.repair_snapshots(1);
    wait_until("a snapshot is written", || leader.status().snapshot_index > 0).await;
    assert_eq!(leader.snapshot_error(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_even_if_it_cannot_write_a_missing_snapshot() {
    let mut cluster = TestCluster::start(&[1]).await;
    let leader = cluster.leader().await;
    leader.propose(envelope(7), TIMEOUT).await.unwrap();
    leader.take_snapshot(TIMEOUT).await.unwrap();
    wait_until("the log is purged", || leader.status().purged_index > 1).await;
    drop(leader);
    cluster.stop_node(1).await;
    cluster.break_snapshots(1);
    cluster.repair_snapshots(1);

    cluster.min_free = FULL;
    cluster.start_node(1).await;
    let leader = cluster.leader().await;
    leader.propose(envelope(8), TIMEOUT).await.unwrap();
    assert!(cluster.store(1).is_retired(7) && leader.snapshot_error().is_some());
    assert_eq!(cluster.snapshot_files(1), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_refuses_a_snapshot_that_does_not_fit_on_its_disk() {
    let mut cluster = TestCluster::start(&[1]).await;
    let leader = cluster.leader().await;
    leader.propose(envelope(7), TIMEOUT).await.unwrap();
    let taken = leader.take_snapshot(TIMEOUT).await.unwrap();
    cluster.min_free = FULL;
    cluster.start_node(2).await;
    let refused = cluster
        .send_snapshot(1, 2, cluster.snapshot(1, taken.index))
        .await
        .unwrap_err();
    assert!(refused.contains("does not fit on the disk"), "{refused}");
    assert!(cluster.node(2).snapshot_error().is_some());
    assert_eq!(cluster.snapshot_files(2), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_with_a_full_disk_accepts_no_entries_until_there_is_space() {
    let mut cluster = TestCluster::start(&[1, 2, 3]).await;
    let leader = cluster.leader_id().await;
    let follower = if leader == 3 { 2 } else { 3 };
    cluster.stop_node(follower).await;
    cluster.min_free = FULL;
    cluster.start_node(follower).await;
    wait_until("it follows", || cluster.node(follower).status().leader == Some(leader)).await;
    let revision = cluster.write(7..8).await;
    assert!(cluster.node(follower).status().last_log_index < revision);

    cluster.stop_node(follower).await;
    cluster.min_free = 0;
    cluster.start_node(follower).await;
    wait_until("it has caught up", || {
        cluster.store(follower).applied().index >= revision
    })
    .await;
}
