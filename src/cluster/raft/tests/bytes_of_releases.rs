//! The bytes that consensus stores and sends. All releases share them, so an upgrade of openraft must not change them.

use std::collections::BTreeMap;

use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};
use openraft::{EntryPayload, Membership};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::net::NodeKey;
use crate::raft::network::InstallSnapshotRequest;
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

fn entry(payload: EntryPayload<Proposal, u64, Member>) -> RaftEntry {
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
    };
    assert_bytes(
        (request, 0x10_u64),
        &format!("070201 01070205 01070204 {} 00 20 10", members_digits()),
    );
    assert_bytes(SnapshotResponse::<TypeConfig>::new(leader()), "070201");
    assert_bytes(PartialSnapshot::None, "00");
    assert_bytes(PartialSnapshot::InTransfer, "01");
    assert_readable::<PartialSnapshot>(&format!("02 10 {}", "11".repeat(32)));
    assert_readable::<MarksRequest>("02 01070205 01070204 01 020203");
    assert_readable::<MarksResponse>("01070205 01");
}

#[test]
fn appends_keep_their_bytes() {
    type Response = AppendEntriesResponse<TypeConfig>;
    assert_bytes(append(), "070201 01070204 01 07020500 01070203");
    assert_bytes(Response::Success, "00");
    assert_bytes(Response::PartialSuccess(Some(at(4))), "01 01070204");
    assert_bytes(Response::Conflict, "02");
    assert_bytes(Response::HigherVote(leader()), "03 070201");
}

#[test]
fn elections_keep_their_bytes() {
    let mut request = VoteRequest::<TypeConfig>::new(Vote::new(8, 3), Some(at(5)));
    assert_bytes(request.clone(), "080300 01070205 00");
    request.leadership_transfer = true;
    assert_bytes(request, "080300 01070205 01");
    assert_bytes(
        VoteResponse::<TypeConfig>::new(leader(), Some(at(5)), false),
        "070201 00 01070205",
    );
}

#[test]
fn hand_overs_keep_their_bytes() {
    type Response = Result<(), TransferLeaderError<TypeConfig>>;
    assert_bytes(
        TransferLeaderRequest::<TypeConfig>::new(leader(), 3, Some(at(5))),
        "070201 03 01070205",
    );
    assert_bytes(Response::Ok(()), "00");
    let outdated = TransferLeaderError::VoteChanged {
        expected: leader(),
        actual: Vote::new(8, 3),
    };
    assert_bytes(Response::Err(outdated), "01 00 070201 080300");
    let behind = TransferLeaderError::LogNotFlushed {
        expected: Some(at(5)),
        actual: None,
    };
    assert_bytes(Response::Err(behind), "01 01 01070205 00");
}
