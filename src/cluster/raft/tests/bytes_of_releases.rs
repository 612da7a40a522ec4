//! The bytes that consensus stores and sends. All releases share them, so an upgrade of openraft must not change them.

use std::collections::BTreeMap;

use openraft::raft::{
    self, AppendEntriesRequest, AppendError, ConflictHint, TransferLeaderError, TransferLeaderRequest,
};
use openraft::{EntryPayload, Membership};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::net::NodeKey;
use crate::raft::messages::{
    AppendRequest, AppendResponse, HandOverRequest, HandOverResponse, InstallSnapshotRequest, Trailer, VoteRequest,
    VoteResponse,
};
use crate::raft::partial_snapshot::PartialSnapshot;
use crate::raft::rollback::{MarksRequest, MarksResponse};
use crate::raft::types::{LogId, Proposal, RaftEntry, SnapshotMeta, StoredMembership, TypeConfig, Vote};
use crate::raft::{Member, decode, encode};

/// Turns hexadecimal digits with spaces into a frame of format 1.
fn frame(digits: &str) -> Vec<u8> {
    hex::decode(format!("01{digits}").replace(' ', "")).unwrap()
}

#[track_caller]
fn assert_bytes<T: Serialize + DeserializeOwned>(value: T, digits: &str) {
    assert_eq!(encode(&value).unwrap(), frame(digits));
    assert_readable::<T>(digits);
}

#[track_caller]
fn assert_readable<T: Serialize + DeserializeOwned>(digits: &str) {
    assert_eq!(encode(&decode::<T>(&frame(digits)).unwrap()).unwrap(), frame(digits));
}

fn leader() -> Vote {
    Vote::new_committed(7, 2)
}

fn at(index: u64) -> LogId {
    LogId::new(leader().leader_id, index)
}

/// Node 3 replaces node 2 as the only voter.
fn members() -> Membership<u64, Member> {
    let second = Member {
        peer_address: "p".into(),
        api_address: "a".into(),
        incarnation: 9,
        keys: vec![NodeKey([0xee; 32])],
    };
    Membership::new(
        vec![[2].into(), [3].into()],
        BTreeMap::from([(2, second), (3, Member::default())]),
    )
    .unwrap()
}

fn members_digits() -> String {
    format!("02 0102 0103 02 02 0170 0161 09 01{} 03 00 00 00 00", "ee".repeat(32))
}

fn entry(payload: EntryPayload<Proposal, Membership<u64, Member>>) -> RaftEntry {
    RaftEntry { log_id: at(5), payload }
}

fn append() -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest {
        vote: leader(),
        prev_log_id: Some(at(4)),
        entries: vec![entry(EntryPayload::Blank)],
        leader_commit: Some(at(3)),
    }
}

#[test]
fn the_journal_and_the_store_keep_their_bytes() {
    assert_bytes(leader(), "070201");
    assert_bytes(Vote::new(8, 3), "080300");
    assert_bytes(at(300), "0702ac02");
    assert_bytes(BTreeMap::from([(3_u64, at(5))]), "01 03 070205");
    assert_bytes(entry(EntryPayload::Blank), "070205 00");
    assert_bytes(entry(EntryPayload::Normal(Proposal("ab".into()))), "070205 01 026162");
    assert_bytes(
        entry(EntryPayload::Membership(members())),
        &format!("070205 02 {}", members_digits()),
    );
    assert_bytes(
        StoredMembership::new(Some(at(4)), members()),
        &format!("01070204 {}", members_digits()),
    );
}

#[test]
fn snapshots_and_marks_keep_their_bytes() {
    let request = InstallSnapshotRequest {
        vote: leader(),
        meta: SnapshotMeta {
            last_log_id: Some(at(5)),
            last_membership: StoredMembership::new(Some(at(4)), members()),
        },
        bytes: 0x20,
        offset: Trailer(Some(0x10)),
    };
    assert_bytes(
        request,
        &format!("070201 01070205 01070204 {} 00 20 10", members_digits()),
    );
    assert_bytes(PartialSnapshot::None, "00");
    assert_bytes(PartialSnapshot::InTransfer, "01");
    assert_readable::<PartialSnapshot>(&format!("02 10 {}", "11".repeat(32)));
    assert_readable::<MarksRequest>("02 01070205 01070204 01 020203");
    assert_readable::<MarksResponse>("01070205 01");
}

#[test]
fn appends_keep_their_bytes() {
    assert_bytes(AppendRequest::from(append()), "070201 01070204 01 07020500 01070203");
    let sent = AppendRequest::from(append()).range();
    let read = |digits| {
        decode::<AppendResponse>(&frame(digits))
            .unwrap()
            .into_result(sent)
            .unwrap()
    };
    let conflict = |hint| Err(AppendError::Conflict { log_id: at(4), hint });
    for (result, digits) in [
        (Ok(Some(at(5))), "00"),
        (conflict(None), "02"),
        (conflict(Some(ConflictHint::new(vec![at(1)]))), "02 01070201"),
        (Err(AppendError::HigherVote(leader())), "03 070201"),
    ] {
        assert_eq!(read(digits), result);
        assert_bytes(AppendResponse::from(result), digits);
    }
    assert_eq!(read("01 01070204"), Ok(Some(at(4))));
}

#[test]
fn elections_keep_their_bytes() {
    let mut request = raft::VoteRequest::new(Vote::new(8, 3), Some(at(5)));
    assert_bytes(VoteRequest::from(request.clone()), "080300 01070205 00");
    request.leadership_transfer_from = Some(leader());
    assert_bytes(VoteRequest::from(request), "080300 01070205 01 070201");
    let response = raft::VoteResponse::new(leader(), Some(at(5)), false);
    assert_bytes(VoteResponse::from(response), "070201 00 01070205");
}

#[test]
fn a_hand_over_of_an_earlier_release_counts_only_for_the_next_term() {
    for (digits, predecessor) in [
        ("080300 01070205 01", Some(leader())),
        ("080300 01070205 00", None),
        ("090300 01070205 01", None),
        ("080300 01070205 01 070101", Some(Vote::new_committed(7, 1))),
    ] {
        let request = decode::<VoteRequest>(&frame(digits)).unwrap().into_request(leader());
        assert_eq!(request.leadership_transfer_from, predecessor, "{digits}");
    }
}

#[test]
fn hand_overs_keep_their_bytes() {
    assert_bytes(
        HandOverRequest::from(TransferLeaderRequest::new(leader(), 3, Some(at(5)))),
        "070201 03 01070205",
    );
    assert_bytes(HandOverResponse::Ok(()), "00");
    let outdated = TransferLeaderError::VoteChanged {
        expected: leader(),
        actual: Vote::new(8, 3),
    };
    assert_bytes(HandOverResponse::Err(outdated.into()), "01 00 070201 080300");
    let behind = TransferLeaderError::LogNotFlushed {
        expected: Some(at(5)),
        actual: None,
    };
    assert_bytes(HandOverResponse::Err(behind.into()), "01 01 01070205 00");
}
