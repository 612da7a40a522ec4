//! Nodes whose data folder was restored from an older copy.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::raft::VoteRequest;
use openraft::vote::leader_id_adv::LeaderId;

use super::test_cluster::{TIMEOUT, TestCluster, envelope, wait_until};
use crate::raft::messages::message_type;
use crate::raft::status::entries_behind;
use crate::raft::types::{LogId, TypeConfig, Vote, decode_optional, encode};
use crate::raft::{LostEntries, VoterChange};

#[tokio::test(flavor = "multi_thread")]
async fn a_node_restored_from_an_older_copy_does_not_vote_for_a_leader_without_acknowledged_writes() {
    let cluster = TestCluster::start(&[1, 2, 3]).await;
    let leader = cluster.leader_id().await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    let restored = others[0];
    let behind = others[1];
    cluster.stop_node(restored).await;
    cluster.back_up(restored);
    cluster.start_node(restored).await;
    cluster.disconnect(behind);
    cluster.write(10..30).await;
    cluster.stop_node(restored).await;
    cluster.restore(restored);
    cluster.start_node(restored).await;
    wait_until("the rollback is detected", || {
        cluster.node(restored).lost_entries().is_some()
    })
    .await;

    wait_until("the mark is saved", || {
        let node = cluster.node(restored);
        let marks = node.node.journal.contents().unwrap().marks;
        let marks: BTreeMap<u64, LogId> = decode_optional(marks.as_ref()).unwrap().unwrap_or_default();
        marks.get(&restored).copied() > node.metrics().last_applied
    })
    .await;

    // After a restart without the other nodes, the saved mark is enough.
    cluster.stop_node(leader).await;
    cluster.stop_node(restored).await;
    cluster.start_node(restored).await;
    assert!(cluster.node(restored).lost_entries().is_some());
    let last = cluster.node(behind).metrics().last_applied.unwrap();
    let vote = Vote {
        leader_id: LeaderId {
            term: 1000,
            node_id: behind,
        },
        committed: false,
    };
    let request = encode(&VoteRequest::<TypeConfig>::new(vote, Some(last))).unwrap();
    let refused = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(20));
        while let Err(why) = cluster
            .node(restored)
            .receive(message_type::VOTE, request.clone())
            .await
        {
            if why.contains("older copy") {
                return;
            }
            ticks.tick().await;
        }
        panic!("it voted");
    };
    tokio::time::timeout(TIMEOUT, refused).await.unwrap();

    cluster.reconnect(behind);
    cluster.start_node(leader).await;
    let revision = cluster.write(30..31).await;
    wait_until("the others have everything", || {
        cluster.store(behind).applied().index >= revision
    })
    .await;
    assert!((10..31).all(|number| cluster.store(behind).is_retired(number)));
    assert!(!cluster.store(restored).is_retired(10), "it takes no more entries");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_from_before_other_voters_joined_is_detected() {
    let cluster = TestCluster::start(&[1]).await;
    cluster.stop_node(1).await;
    cluster.back_up(1);
    cluster.start_node(1).await;
    let first = cluster.leader().await;
    for id in [2, 3] {
        cluster.start_node(id).await;
        cluster.add_voter(&first, id).await;
    }
    first.transfer_leadership(None, TIMEOUT).await.unwrap();
    drop(first);
    let leader = cluster.leader_except(1).await;
    cluster.write(10..30).await;
    wait_until("node 1 has everything", || entries_behind(&leader.metrics(), 1) == 0).await;
    cluster.stop_node(1).await;
    cluster.restore(1);
    cluster.start_node(1).await;
    wait_until("the rollback is detected", || cluster.node(1).lost_entries().is_some()).await;
    assert!(cluster.node(1).propose(envelope(30), TIMEOUT).await.is_err());
    cluster.write(30..40).await;
    assert!(cluster.node(1).lost_entries().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_can_vote_after_all_other_nodes_were_replaced() {
    let cluster = TestCluster::start(&[1, 2, 3]).await;
    if cluster.leader_id().await == 3 {
        cluster.node(3).transfer_leadership(None, TIMEOUT).await.unwrap();
    }
    cluster.stop_node(3).await;
    for (old, new) in [(1, 4), (2, 5)] {
        cluster.start_node(new).await;
        let leader = cluster.leader().await;
        cluster.add_voter(&leader, new).await;
        if leader.metrics().id == old {
            leader.transfer_leadership(None, TIMEOUT).await.unwrap();
        }
        let leader = cluster.leader_except(old).await;
        let change = leader.check_change(VoterChange::Remove(old)).await.unwrap();
        leader.change_voters(change, TIMEOUT).await.unwrap();
        leader.remove_learner(old, TIMEOUT).await.unwrap();
        cluster.stop_node(old).await;
    }
    // Node 3 only knows nodes 1 and 2. Node 4 needs its vote.
    cluster.stop_node(5).await;
    cluster.stop_node(4).await;
    cluster.start_node(3).await;
    cluster.start_node(4).await;
    cluster.write(7..8).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn in_a_cluster_of_two_the_leader_resends_entries_to_a_node_restored_from_an_older_copy() {
    let cluster = TestCluster::start(&[1, 2]).await;
    let leader = cluster.leader_id().await;
    let restored = 3 - leader;
    cluster.stop_node(restored).await;
    cluster.back_up(restored);
    cluster.start_node(restored).await;
    cluster.write(10..30).await;
    cluster.stop_node(restored).await;
    cluster.restore(restored);
    cluster.start_node(restored).await;
    let revision = cluster.write(30..31).await;
    wait_until("it has everything", || {
        cluster.store(restored).applied().index >= revision
    })
    .await;
    assert!((10..31).all(|number| cluster.store(restored).is_retired(number)));
    wait_until("it counts as complete", || {
        cluster.node(restored).lost_entries().is_none()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_starts_from_copies_of_all_its_data_folders() {
    let cluster = TestCluster::start(&[1, 2, 3]).await;
    cluster.write(10..30).await;
    for id in [1, 2, 3] {
        cluster.stop_node(id).await;
        cluster.back_up(id);
    }
    for is_restored in [false, true] {
        for id in [1, 2, 3] {
            if is_restored {
                cluster.restore(id);
            }
            cluster.start_node(id).await;
        }
        cluster.write(40..60).await;
        for id in [1, 2, 3] {
            assert_eq!(cluster.node(id).lost_entries(), None);
            cluster.stop_node(id).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_the_only_copy_of_lost_writes_takes_no_entries_of_the_longer_log() {
    let mut cluster = TestCluster::new();
    cluster.settings.keep_entries = 10_000;
    for id in [1, 2, 3] {
        cluster.start_node(id).await;
    }
    cluster.initialize(&[1, 2, 3]).await;
    cluster.write(7..8).await;
    for id in [2, 3] {
        cluster.stop_node(id).await;
    }
    cluster.back_up(3);
    cluster.start_node(3).await;
    let written = cluster.write(10..30).await;
    wait_until("node 1 has the writes", || cluster.store(1).applied().index >= written).await;
    let old_term = cluster.node(1).status().term;
    for id in [1, 3] {
        cluster.stop_node(id).await;
    }
    cluster.restore(3);
    for id in [2, 3] {
        cluster.start_node(id).await;
    }
    // With entries of the same term, node 1 could win an election.
    while cluster.leader().await.status().term <= old_term {
        let _retried = cluster.leader().await.transfer_leadership(None, TIMEOUT).await;
    }
    assert!(cluster.write(100..200).await > written);

    cluster.start_node(1).await;
    let node = cluster.node(1);
    wait_until("the loss is detected", || {
        assert!(!cluster.store(1).is_retired(199), "it has mixed both logs");
        matches!(node.lost_entries(), Some(LostEntries::OnlyCopy { node: 1, committed }) if committed >= written)
    })
    .await;
    cluster.write(200..201).await;
    assert!(cluster.store(1).is_retired(29) && !cluster.store(1).is_retired(199));
    assert_eq!([2, 3].map(|id| cluster.node(id).lost_entries()), [None, None]);
}
