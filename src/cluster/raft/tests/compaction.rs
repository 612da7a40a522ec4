//! The size of the log, and snapshot files that are gone.

use std::fs;
use std::path::Path;

use super::test_cluster::{TIMEOUT, TestCluster, wait_until};

const LOSSES: [fn(&Path); 3] = [
    |file| fs::remove_file(file).unwrap(),
    |file| fs::write(file, [0; 100]).unwrap(),
    |file| fs::remove_dir_all(file.parent().unwrap()).unwrap(),
];

#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_gets_a_snapshot_although_its_file_was_deleted_or_damaged() {
    let cluster = TestCluster::start(&[1]).await;
    let leader = cluster.leader().await;
    cluster.write(10..20).await;
    for (id, lose) in (2..).zip(LOSSES) {
        let index = leader.take_snapshot(TIMEOUT).await.unwrap().index;
        wait_until("the log is purged", || leader.status().purged_index > 1).await;
        lose(&cluster.snapshot_path(1, index));
        cluster.start_node(id).await;
        leader.add_learner(id, cluster.member(id), TIMEOUT).await.unwrap();
        wait_until("it has the snapshot", || cluster.store(id).is_retired(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_requested_snapshot_is_written_again_if_its_file_was_deleted_or_damaged() {
    let cluster = TestCluster::start(&[1]).await;
    let leader = cluster.leader().await;
    cluster.write(10..20).await;
    let first = leader.take_snapshot(TIMEOUT).await.unwrap();
    for lose in LOSSES {
        lose(&cluster.snapshot_path(1, first.index));
        assert_eq!(leader.take_snapshot(TIMEOUT).await.unwrap(), first);
        leader.open_snapshot(first.index).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_and_restarts_do_not_lift_the_size_limit_of_the_log() {
    const LIMIT: usize = 4096;
    let mut cluster = TestCluster::new();
    (cluster.settings.keep_entries, cluster.settings.snapshot_bytes) = (10_000, u64::MAX);
    cluster.start_node(1).await;
    cluster.initialize(&[1]).await;
    let log_bytes = |cluster: &TestCluster| {
        let node = cluster.node(1);
        let mut next = 0;
        let mut sum = 0;
        while let Some((index, bytes)) = node.journal().read(next..u64::MAX, 0).unwrap().pop() {
            (next, sum) = (index + 1, sum + bytes.len());
        }
        sum
    };
    cluster.write(10..500).await;
    assert!(log_bytes(&cluster) > 2 * LIMIT);
    cluster.stop_node(1).await;
    cluster.settings.snapshot_bytes = LIMIT as u64;
    cluster.start_node(1).await;
    wait_until("the log from before the start is purged", || {
        log_bytes(&cluster) < 2 * LIMIT
    })
    .await;

    // Each round writes less than the limit.
    for round in 1..=10 {
        cluster.write(1000 * round..1000 * round + 50).await;
        cluster.node(1).take_snapshot(TIMEOUT).await.unwrap();
    }
    wait_until("the log is purged", || log_bytes(&cluster) < 2 * LIMIT).await;
    assert!(cluster.node(1).status().purged_index > 500);
    assert!(log_bytes(&cluster) >= LIMIT, "followers that lag a little need the log");
}
