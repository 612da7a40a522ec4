//! The messages of consensus as nodes send them, and their conversions to the types of openraft.
//!
//! The encoding has no names, so the order of fields and variants is fixed. A message can only grow by a [`Trailer`].

use openraft::raft::{self, AppendError, AppendResult, ConflictHint, TransferLeaderError};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::types::{LogId, RaftEntry, SnapshotMeta, TypeConfig, Vote};

/// The numbers of message types on the wire. Never reuse one.
pub(super) mod message_type {
    pub(in crate::raft) const APPEND_ENTRIES: u32 = 1;
    pub(in crate::raft) const VOTE: u32 = 2;
    pub(in crate::raft) const PRE_VOTE: u32 = 3;
    pub(in crate::raft) const TRANSFER_LEADER: u32 = 4;
    pub(in crate::raft) const EXCHANGE_MARKS: u32 = 5;
    pub(in crate::raft) const READ_PARTIAL_SNAPSHOT: u32 = 6;
}

/// The last field of a message. Earlier releases do not send it, and ignore it.
#[derive(Clone)]
pub(super) struct Trailer<T>(pub(super) Option<T>);

impl<T: Serialize> Serialize for Trailer<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Some(value) => value.serialize(serializer),
            None => serializer.serialize_unit(),
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Trailer<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(T::deserialize(deserializer).ok()))
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct AppendRequest {
    vote: Vote,
    previous: Option<LogId>,
    entries: Vec<RaftEntry>,
    committed: Option<LogId>,
}

/// The ids of an [`AppendRequest`] that its response does not repeat.
#[derive(Clone, Copy)]
pub(super) struct AppendedRange {
    previous: Option<LogId>,
    last: Option<LogId>,
}

impl AppendRequest {
    pub(super) const fn has_entries(&self) -> bool {
        !self.entries.is_empty()
    }

    pub(super) fn range(&self) -> AppendedRange {
        AppendedRange {
            previous: self.previous,
            last: self.entries.last().map(|entry| entry.log_id).or(self.previous),
        }
    }
}

impl From<raft::AppendEntriesRequest<TypeConfig>> for AppendRequest {
    fn from(request: raft::AppendEntriesRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote,
            previous: request.prev_log_id,
            entries: request.entries,
            committed: request.leader_commit,
        }
    }
}

impl From<AppendRequest> for raft::AppendEntriesRequest<TypeConfig> {
    fn from(request: AppendRequest) -> Self {
        Self {
            vote: request.vote,
            prev_log_id: request.previous,
            entries: request.entries,
            leader_commit: request.committed,
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) enum AppendResponse {
    Success,
    PartialSuccess(Option<LogId>),
    /// Some ids of the follower's log help the leader to find the last common entry.
    Conflict(Trailer<Vec<LogId>>),
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendResponse {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_last) => Self::Success,
            Err(AppendError::Conflict { log_id: _, hint }) => Self::Conflict(Trailer(hint.map(|hint| hint.log_ids))),
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl AppendResponse {
    pub(super) fn into_result(self, sent: AppendedRange) -> std::io::Result<AppendResult<TypeConfig>> {
        let impossible = || std::io::Error::other("the node reports a conflict before the first entry");
        Ok(match self {
            Self::Success => Ok(sent.last),
            Self::PartialSuccess(last) => Ok(last),
            Self::Conflict(Trailer(log_ids)) => Err(AppendError::Conflict {
                log_id: sent.previous.ok_or_else(impossible)?,
                hint: log_ids.map(ConflictHint::new),
            }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct VoteRequest {
    vote: Vote,
    last: Option<LogId>,
    is_hand_over: bool,
    /// The vote of the leader that hands over.
    predecessor: Trailer<Vote>,
}

impl From<raft::VoteRequest<TypeConfig>> for VoteRequest {
    fn from(request: raft::VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote,
            last: request.last_log_id,
            is_hand_over: request.leadership_transfer_from.is_some(),
            predecessor: Trailer(request.leadership_transfer_from),
        }
    }
}

impl VoteRequest {
    /// Releases up to 0.4.0 name no predecessor. It is then the leader in the receiver's `own` vote, if its term is the one before.
    pub(super) fn into_request(self, own: Vote) -> raft::VoteRequest<TypeConfig> {
        let Trailer(mut predecessor) = self.predecessor;
        let is_next_term = own.leader_id.term.checked_add(1) == Some(self.vote.leader_id.term);
        if self.is_hand_over && own.committed && is_next_term {
            predecessor.get_or_insert(own);
        }
        raft::VoteRequest {
            vote: self.vote,
            last_log_id: self.last,
            leadership_transfer_from: predecessor,
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct VoteResponse {
    vote: Vote,
    is_granted: bool,
    last: Option<LogId>,
}

impl From<raft::VoteResponse<TypeConfig>> for VoteResponse {
    fn from(response: raft::VoteResponse<TypeConfig>) -> Self {
        Self {
            vote: response.vote,
            is_granted: response.vote_granted,
            last: response.last_log_id,
        }
    }
}

impl From<VoteResponse> for raft::VoteResponse<TypeConfig> {
    fn from(response: VoteResponse) -> Self {
        Self::new(response.vote, response.last, response.is_granted)
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct HandOverRequest {
    leader: Vote,
    successor: u64,
    last: Option<LogId>,
}

impl From<raft::TransferLeaderRequest<TypeConfig>> for HandOverRequest {
    fn from(request: raft::TransferLeaderRequest<TypeConfig>) -> Self {
        Self {
            leader: *request.from_leader(),
            successor: *request.to_node_id(),
            last: request.last_log_id().copied(),
        }
    }
}

impl From<HandOverRequest> for raft::TransferLeaderRequest<TypeConfig> {
    fn from(request: HandOverRequest) -> Self {
        Self::new(request.leader, request.successor, request.last)
    }
}

pub(super) type HandOverResponse = Result<(), HandOverRefusal>;

#[derive(Serialize, Deserialize)]
pub(super) enum HandOverRefusal {
    VoteChanged {
        expected: Vote,
        actual: Vote,
    },
    LogNotFlushed {
        expected: Option<LogId>,
        actual: Option<LogId>,
    },
}

impl From<TransferLeaderError<TypeConfig>> for HandOverRefusal {
    fn from(error: TransferLeaderError<TypeConfig>) -> Self {
        match error {
            TransferLeaderError::VoteChanged { expected, actual } => Self::VoteChanged { expected, actual },
            TransferLeaderError::LogNotFlushed { expected, actual } => Self::LogNotFlushed { expected, actual },
        }
    }
}

impl From<HandOverRefusal> for TransferLeaderError<TypeConfig> {
    fn from(refusal: HandOverRefusal) -> Self {
        match refusal {
            HandOverRefusal::VoteChanged { expected, actual } => Self::VoteChanged { expected, actual },
            HandOverRefusal::LogNotFlushed { expected, actual } => Self::LogNotFlushed { expected, actual },
        }
    }
}

/// Announces a snapshot, whose file follows from `offset` on. The response is the vote of the receiver.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct InstallSnapshotRequest {
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
    pub(super) bytes: u64,
    pub(super) offset: Trailer<u64>,
}
