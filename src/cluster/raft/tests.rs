//! Tests of consensus with several nodes in one process, with real journals and stores.

mod bytes_of_releases;
mod compaction;
mod disks;
mod late_votes;
mod rollback;
mod storage_suite;
mod test_cluster;

use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::raft::{VoteRequest, VoteResponse};
use portcullis_client::pb::v1::NodeRole;
use tokio::runtime::{Builder, Runtime};

use self::test_cluster::{TIMEOUT, TestCluster, envelope, wait_until};
use super::messages::message_type;
use super::types::{LogId, Vote};
use super::{ProposeError, VoterChange, decode, encode, messages};

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_keeps_committed_entries_after_a_restart() {
    let cluster = TestCluster::new();
    cluster.start_node(1).await;
    cluster.initialize(&[1]).await;
    let outcome = cluster.leader().await.propose(envelope(7), TIMEOUT).await.unwrap();
    assert!(cluster.store(1).is_retired(7));

    cluster.stop_node(1).await;
    cluster.start_node(1).await;
    assert!(cluster.store(1).is_retired(7));
    let leader = cluster.leader().await;
    assert!(leader.read_index(TIMEOUT).await.unwrap() >= outcome.revision);
    assert!(leader.propose(envelope(8), TIMEOUT).await.unwrap().revision > outcome.revision);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_committed_command_is_applied_on_every_node() {
    let cluster = TestCluster::start(&[1, 2, 3]).await;
    let revision = cluster.write(7..8).await;
    for id in [1, 2, 3] {
        wait_until("it is applied everywhere", || {
            cluster.store(id).applied().index >= revision
        })
        .await;
        assert!(cluster.store(id).is_retired(7));
    }
    let hashes: Vec<u64> = [1, 2, 3].map(|id| cluster.store(id).applied().state_hash).into();
    assert_eq!(hashes, [hashes[0]; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_go_on_a_stream_and_to_an_older_node_in_single_calls() {
    let cluster = TestCluster::start(&[1]).await;
    cluster.streams.lock().old_node = Some(3);
    let leader = cluster.leader().await;
    for id in [2, 3] {
        cluster.start_node(id).await;
        leader.add_learner(id, cluster.member(id), TIMEOUT).await.unwrap();
    }
    for retired in 10..20 {
        cluster.write(retired..retired + 1).await;
        wait_until("both have the entry", || {
            [2, 3].iter().all(|id| cluster.store(*id).is_retired(retired))
        })
        .await;
    }
    assert_eq!(cluster.streams.lock().used, [2].into());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_opens_soon_although_the_first_attempt_meets_a_dead_connection() {
    let cluster = TestCluster::start(&[1]).await;
    cluster.streams.lock().has_dead_connection = true;
    cluster.start_node(2).await;
    let leader = cluster.leader().await;
    leader.add_learner(2, cluster.member(2), TIMEOUT).await.unwrap();

    let start = Instant::now();
    let mut retired = 10;
    while cluster.streams.lock().used.is_empty() {
        assert!(start.elapsed() < TIMEOUT / 2, "entries still go in single calls");
        cluster.write(retired..retired + 1).await;
        wait_until("the learner has the entry", || cluster.store(2).is_retired(retired)).await;
        retired += 1;
    }
    assert!(!cluster.streams.lock().has_dead_connection);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_names_the_leader() {
    let cluster = TestCluster::start(&[1, 2, 3]).await;
    let leader = cluster.leader_id().await;
    let follower = cluster.node(if leader == 1 { 2 } else { 1 });
    wait_until("the follower knows it", || follower.status().leader == Some(leader)).await;
    let refused = ProposeError::NotLeader { leader: Some(leader) };
    assert_eq!(follower.propose(envelope(7), TIMEOUT).await.unwrap_err(), refused);
    assert_eq!(follower.read_index(TIMEOUT).await.unwrap_err(), refused);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disconnected_leader_fails_quickly_while_the_other_nodes_elect_a_new_one() {
    let cluster = TestCluster::start(&[1, 2, 3]).await;
    let old = cluster.leader_id().await;
    cluster.disconnect(old);
    let cut_off = cluster.node(old);
    let first = cut_off.propose(envelope(7), TIMEOUT).await.unwrap_err();
    assert_eq!(first, ProposeError::NoQuorum);
    let start = Instant::now();
    let refused = cut_off.propose(envelope(7), TIMEOUT).await.unwrap_err();
    assert!(
        matches!(refused, ProposeError::NoQuorum | ProposeError::NotLeader { .. }),
        "{refused}"
    );
    assert!(start.elapsed() < TIMEOUT / 3, "{:?}", start.elapsed());
    assert!(cut_off.read_index(TIMEOUT).await.is_err());

    let revision = cluster.write(8..9).await;
    cluster.reconnect(old);
    wait_until("it has caught up", || cluster.store(old).applied().index >= revision).await;
    assert!(cluster.store(old).is_retired(8));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_port_ends_the_wait_for_a_leader_only_if_a_majority_finds_it_closed() {
    let mut cluster = TestCluster::new();
    // No timer ends while this test runs.
    cluster.settings.election_min_ms = 300_000;
    cluster.settings.election_max_ms = 600_000;
    for id in [1, 2, 3] {
        cluster.start_node(id).await;
    }
    cluster.initialize(&[1]).await;
    let leader = cluster.leader().await;
    for id in [2, 3] {
        cluster.add_voter(&leader, id).await;
    }
    let term = leader.term();

    cluster.disconnect(3);
    wait_until("node 3 campaigns", || {
        cluster.node(3).since_leaders_call() > Some(Duration::from_secs(1))
    })
    .await;
    cluster.reconnect(3);
    cluster.write(7..8).await;
    wait_until("both follow", || {
        [2, 3].iter().all(|id| cluster.store(*id).is_retired(7))
    })
    .await;
    assert_eq!(cluster.node(3).term(), term);

    cluster.stop_node(1).await;
    cluster.write(8..9).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_can_be_transferred() {
    let cluster = TestCluster::start(&[1, 2, 3]).await;
    let old = cluster.leader_id().await;
    let new = cluster.node(old).transfer_leadership(None, TIMEOUT).await.unwrap();
    assert_ne!(new, old);
    wait_until("the new one leads", || {
        cluster.node(new).status().role == NodeRole::Leader
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_joins_late_receives_a_snapshot() {
    let cluster = TestCluster::start(&[1]).await;
    let leader = cluster.leader().await;
    cluster.write(10..200).await;
    let taken = leader.take_snapshot(TIMEOUT).await.unwrap();
    assert!(taken.bytes > 0);
    wait_until("the log is purged", || leader.status().purged_index > 1).await;

    cluster.start_node(2).await;
    cluster.add_voter(&leader, 2).await;
    let revision = cluster.write(300..301).await;
    wait_until("it has caught up", || cluster.store(2).applied().index >= revision).await;
    assert!(cluster.store(2).is_retired(10) && cluster.store(2).is_retired(300));
    assert_eq!(cluster.node(2).status().membership.voters, [1, 2].into());
    assert!(cluster.node(2).status().snapshot_index > 0);

    cluster.stop_node(2).await;
    cluster.start_node(2).await;
    assert!(cluster.store(2).is_retired(10));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_is_sent_again_is_confirmed_without_reading_it() {
    let cluster = TestCluster::start(&[1]).await;
    cluster.start_node(2).await;
    let taken = cluster.leader().await.take_snapshot(TIMEOUT).await.unwrap();
    cluster
        .send_snapshot(1, 2, cluster.snapshot(1, taken.index))
        .await
        .unwrap();
    wait_until("it is installed", || {
        cluster.node(2).status().applied_index == taken.index
    })
    .await;
    cluster.send_snapshot(1, 2, b"never read".to_vec()).await.unwrap();
    assert_eq!(cluster.snapshot_files(2), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_does_not_vote_right_after_a_restart() {
    let mut cluster = TestCluster::start(&[1, 2]).await;
    cluster.write(7..8).await;
    let leader = cluster.leader_id().await;
    let follower = if leader == 1 { 2 } else { 1 };
    cluster.stop_node(follower).await;
    cluster.stop_node(leader).await;
    // The delay is longer than this test can take.
    (cluster.settings.election_min_ms, cluster.settings.election_max_ms) = (30_000, 60_000);
    cluster.start_node(leader).await;
    cluster.start_node(follower).await;
    let node = cluster.node(follower);
    wait_until("its log is checked", || node.require_complete_log().is_ok()).await;
    let candidate = Vote::new(1000, 3);
    let request = VoteRequest::new(candidate, Some(LogId::new(candidate.leader_id, 1000)));
    let request = encode(&messages::VoteRequest::from(request)).unwrap();
    for message_type in [message_type::PRE_VOTE, message_type::VOTE] {
        let response = node.receive(message_type, request.clone()).await.unwrap();
        assert!(!VoteResponse::from(decode::<messages::VoteResponse>(&response).unwrap()).vote_granted);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn consensus_reports_why_it_has_failed() {
    let cluster = TestCluster::start(&[1]).await;
    let leader = cluster.leader().await;
    let mut failed = std::pin::pin!(leader.failed());
    cluster.write(7..8).await;
    assert!(futures_util::poll!(&mut failed).is_pending());
    cluster.store(1).close().unwrap();
    assert!(leader.propose(envelope(8), TIMEOUT).await.is_err());
    let why = tokio::time::timeout(TIMEOUT, failed).await.unwrap();
    assert!(why.contains("closed"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_above_the_size_limit_is_refused() {
    let cluster = TestCluster::start(&[1]).await;
    let leader = cluster.leader().await;
    let last = leader.status().last_log_index;
    assert!(matches!(
        leader.propose(vec![0; 2 << 20].into(), TIMEOUT).await,
        Err(ProposeError::TooLarge { .. })
    ));
    assert_eq!(leader.status().last_log_index, last);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_snapshot_is_refused_and_deleted() {
    let cluster = TestCluster::start(&[1]).await;
    cluster.start_node(2).await;
    let leader = cluster.leader().await;
    let taken = leader.take_snapshot(TIMEOUT).await.unwrap();
    let mut damaged = cluster.snapshot(1, taken.index);
    let middle = damaged.len() / 2;
    damaged[middle] ^= 1;
    let refused = cluster.send_snapshot(1, 2, damaged).await.unwrap_err();
    assert!(refused.contains("refused"), "{refused}");
    assert_eq!(cluster.store(2).applied().index, 0);
    assert_eq!(cluster.snapshot_files(2), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_does_not_start_if_entries_are_missing_between_state_and_log() {
    let cluster = TestCluster::start(&[1]).await;
    let leader = cluster.leader().await;
    leader.propose(envelope(7), TIMEOUT).await.unwrap();
    leader.take_snapshot(TIMEOUT).await.unwrap();
    wait_until("the log is purged", || leader.status().purged_index > 1).await;
    drop(leader);
    cluster.stop_node(1).await;
    cluster.delete_store_and_snapshots(1);
    let refused = cluster.try_start_node(1).await.unwrap_err().to_string();
    assert!(refused.contains("no intact snapshot"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_of_large_entries_is_limited_by_its_size() {
    let mut cluster = TestCluster::new();
    (cluster.settings.keep_entries, cluster.settings.snapshot_bytes) = (10_000, 1);
    cluster.start_node(1).await;
    cluster.initialize(&[1]).await;
    let leader = cluster.leader().await;
    for id in [7, 8] {
        let revision = leader.propose(envelope(id), TIMEOUT).await.unwrap().revision;
        wait_until("a snapshot is taken", || leader.status().snapshot_index >= revision).await;
    }
    leader.propose(envelope(9), TIMEOUT).await.unwrap();
    wait_until("the log is purged", || leader.status().purged_index > 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_hands_over_if_its_api_threads_are_blocked() {
    let cluster = TestCluster::new();
    let one_thread = || Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let api_threads = [1, 2, 3].map(|_| one_thread().unwrap());
    for (id, api) in (1..).zip(&api_threads) {
        let cluster = cluster.clone();
        api.spawn(async move { cluster.start_node(id).await }).await.unwrap();
    }
    cluster.initialize(&[1, 2, 3]).await;
    let old = cluster.leader_id().await;
    let (release, released) = std::sync::mpsc::channel::<()>();
    api_threads[usize::try_from(old).unwrap() - 1].spawn(async move { released.recv() });
    cluster.leader_except(old).await;
    drop(release);
    api_threads.into_iter().for_each(Runtime::shutdown_background);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_is_removed_only_if_the_remaining_voters_have_a_majority_that_answers() {
    let cluster = TestCluster::start(&[1, 2, 3]).await;
    let leader = cluster.leader_id().await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    let alive = others[0];
    let dead = others[1];
    cluster.stop_node(dead).await;
    let leader = cluster.node(leader);
    let refused = leader.check_change(VoterChange::Remove(alive)).await.unwrap_err();
    assert!(
        refused.to_string().contains(&format!("node {dead} did not answer")),
        "{refused}"
    );
    let change = leader.check_change(VoterChange::Remove(dead)).await.unwrap();
    leader.change_voters(change, TIMEOUT).await.unwrap();
    assert_eq!(leader.status().membership.voters.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_changes_of_the_voters_do_not_overwrite_each_other() {
    let cluster = TestCluster::start(&[1]).await;
    let leader = cluster.leader().await;
    for id in [2, 3] {
        cluster.start_node(id).await;
        leader.add_learner(id, cluster.member(id), TIMEOUT).await.unwrap();
    }
    let first = leader.check_change(VoterChange::Add(2)).await.unwrap();
    let second = leader.check_change(VoterChange::Add(3)).await.unwrap();
    leader.change_voters(first, TIMEOUT).await.unwrap();
    let refused = leader.change_voters(second, TIMEOUT).await.unwrap_err();
    assert!(refused.to_string().contains("another change"), "{refused}");
    assert_eq!(leader.status().membership.voters, [1, 2].into());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_does_not_get_a_vote_until_it_has_caught_up() {
    let cluster = TestCluster::start(&[1]).await;
    let leader = cluster.leader().await;
    cluster.start_node(2).await;
    leader.add_learner(2, cluster.member(2), TIMEOUT).await.unwrap();
    cluster.disconnect(2);
    let revision = cluster.write(10..1100).await;
    let refused = leader.check_change(VoterChange::Add(2)).await.unwrap_err();
    assert!(refused.to_string().contains("entries behind"), "{refused}");
    cluster.reconnect(2);
    wait_until("it has caught up", || cluster.store(2).applied().index >= revision).await;
    leader.check_change(VoterChange::Add(2)).await.unwrap();
}

/// `cargo test` runs all tests in one process, where the nodes of earlier tests would take the CPU from later ones.
#[tokio::test(flavor = "multi_thread")]
async fn the_nodes_of_a_test_end_with_its_cluster() {
    let cluster = TestCluster::start(&[1, 2, 3]).await;
    let nodes = [1, 2, 3].map(|id| Arc::downgrade(&cluster.node(id).node));
    drop(cluster);
    for node in nodes {
        wait_until("the node has ended", || node.strong_count() == 0).await;
    }
}
