//! Log entries: a command with its author and time.

use bytes::Bytes;
use portcullis_model::auth::encoding::EncodingError;
use portcullis_model::auth::{Since, Timestamp, encoding, is_unset};
use serde::{Deserialize, Serialize};

use super::actor::Actor;
use crate::command::Command;
use crate::operators::records::Role;
use crate::operators::seen_by::SeenBy;

/// Who writes, and under which conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteOptions {
    pub by: Actor,
    /// A retry with the same id is applied once. Empty: no id.
    pub request_id: String,
    /// Refuse the change if the object is at another revision.
    pub if_revision: Option<u64>,
    pub origin: Origin,
    /// Who sees the secret, if the write makes one.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<5>")]
    pub seen_by: SeenBy,
}

/// Where a write comes from. Empty for the writes of the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The node that took the call.
    pub node: u64,
    /// The caller's IP address.
    pub address: String,
    /// `grpc`, `cli` or `dashboard`.
    pub interface: String,
}

impl WriteOptions {
    /// A write by the actor with this stored name, without conditions.
    pub fn by(name: &str) -> Self {
        Self {
            by: Actor::from(name.to_owned()),
            ..Self::default()
        }
    }

    /// A write that a node makes by itself.
    pub fn system() -> Self {
        Self {
            by: Actor::System,
            ..Self::default()
        }
    }
}

/// A proposed change. It carries the time, because apply must not read a clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    pub at: Timestamp,
    pub options: WriteOptions,
    pub command: Command,
    /// The role that the author must still have when the command is applied.
    pub required_role: Option<Role>,
    /// The time can be wrong, so apply deletes nothing that has merely expired.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<5>")]
    pub has_doubtful_time: bool,
}

impl Envelope {
    /// Encodes for a cluster of this version.
    pub fn encode(&self, version: u32) -> Result<Vec<u8>, EncodingError> {
        encoding::encode(version, self)
    }

    /// Decodes an envelope of any format, and ignores what follows it.
    pub fn decode(bytes: &[u8]) -> Result<Self, EncodingError> {
        let (envelope, _) = encoding::decode(bytes)?;
        Ok(envelope)
    }
}

/// A committed log entry.
#[derive(Clone, Debug)]
pub struct CommittedEntry {
    pub index: u64,
    /// The log id, encoded by the `raft` module; never empty.
    pub position: Bytes,
    pub payload: Payload,
    /// Whether a caller on this node waits for the outcome. Otherwise that lacks the written record.
    pub has_caller: bool,
}

#[derive(Clone, Debug)]
pub enum Payload {
    Blank,
    /// A new membership with its log id, encoded by the `raft` module.
    Membership(Bytes),
    Command(Box<Envelope>),
}

impl CommittedEntry {
    /// The command, if it replaces the copy of a site.
    pub(crate) fn switch(&self) -> Option<&Envelope> {
        match &self.payload {
            Payload::Command(envelope) if envelope.command.is_switch() => Some(envelope),
            _ => None,
        }
    }

    /// Whether applying the entry takes only microseconds.
    pub(crate) fn is_quick(&self) -> bool {
        match &self.payload {
            Payload::Command(envelope) => envelope.command.is_quick(),
            Payload::Blank | Payload::Membership(_) => true,
        }
    }
}
