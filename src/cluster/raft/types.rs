//! The types that openraft works with, and their encoding on disk and between nodes.

use std::{fmt, io};

use bytes::Bytes;
use openraft::alias;
use portcullis_model::auth::encoding;
use portcullis_model::auth::encoding::EncodingError;
use portcullis_store::{Envelope, Outcome};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::state_machine::StateMachine;
use super::status::Member;

openraft::declare_raft_types!(
    pub(super) TypeConfig: D = Proposal, R = Outcome, NodeId = u64, Node = Member,
);

pub(super) type Raft = openraft::Raft<TypeConfig, StateMachine>;
pub(super) type RaftEntry = alias::EntryOf<TypeConfig>;
pub(super) type LogId = alias::LogIdOf<TypeConfig>;
pub(super) type Vote = alias::VoteOf<TypeConfig>;
pub(super) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(super) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub(super) type Metrics = openraft::RaftMetrics<TypeConfig>;

/// An encoded [`Envelope`]. It does not print its content, because openraft prints entries.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Proposal(pub(super) Bytes);

impl Proposal {
    pub(super) fn envelope(&self) -> io::Result<Envelope> {
        Envelope::decode(&self.0).map_err(invalid_data)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "proposal of {} bytes", self.0.len())
    }
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The index that the other modules use: openraft begins with 0, they begin with 1, and 0 means that there is no entry.
pub(super) fn revision(log_id: Option<&LogId>) -> u64 {
    log_id.map_or(0, |log_id| log_id.index().saturating_add(1))
}

/// Encodes a structure for the disk or another node in format 1, which every release reads.
pub fn encode<T: Serialize>(value: &T) -> io::Result<Bytes> {
    encoding::encode_frame(value).map(Bytes::from).map_err(io::Error::other)
}

/// Decodes what [`encode`] has written, and ignores what follows it.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    let (value, _) = encoding::decode_frame(bytes).map_err(invalid_data)?;
    Ok(value)
}

pub(crate) fn invalid_data(error: EncodingError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// Decodes a value that may be missing or empty.
pub(super) fn decode_optional<T: DeserializeOwned>(bytes: Option<&Bytes>) -> io::Result<Option<T>> {
    let bytes = bytes.filter(|bytes| !bytes.is_empty());
    bytes.map(|bytes| decode(bytes)).transpose()
}
