//! What a client has asked, and what it was answered.

use std::fmt;
use std::time::Duration;

/// Names a write. The password, the attribute and the request id of the write all contain it.
pub(super) type WriteId = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteKind {
    Create,
    /// Sets the password, and enables the user.
    Change,
    Disable,
    Delete,
}

impl WriteKind {
    pub(super) fn sets_password(self) -> bool {
        matches!(self, Self::Create | Self::Change)
    }
}

/// The last write to a user, with its revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Version {
    pub write: WriteId,
    pub revision: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// A retry gets the present version, which can be that of a later write.
    Done(Version),
    /// The user exists already, or does not exist.
    Refused,
    /// The write may take effect at any later time, or never.
    Unknown,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Login {
    pub password: WriteId,
    /// The call has asked about a topic, with the ticket of a login with that password. It is allowed as long as that login would be.
    pub is_topic: bool,
    pub is_allowed: bool,
    pub revision: u64,
    /// `None`: the login is linearizable.
    pub staleness: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Call {
    Write(WriteId, WriteKind, Outcome),
    /// An acknowledged write is sent again with its request id.
    Repeat(WriteId, Outcome),
    Get(Option<Version>),
    Login(Login),
}

/// A call with all its attempts. Times count from the start of the clients.
#[derive(Clone, Copy, Debug)]
pub(super) struct Operation {
    pub user: u64,
    /// The node of the last attempt.
    pub node: u64,
    pub began: Duration,
    pub ended: Duration,
    pub call: Call,
}

impl Operation {
    /// The version that the response shows.
    pub(super) fn version(&self) -> Option<Version> {
        match self.call {
            Call::Write(.., Outcome::Done(version)) | Call::Repeat(_, Outcome::Done(version)) => Some(version),
            Call::Get(version) => version,
            _ => None,
        }
    }

    /// Id and kind of a write that has or may have taken effect.
    pub(super) fn possible_write(&self) -> Option<(WriteId, WriteKind)> {
        match self.call {
            Call::Write(id, kind, Outcome::Done(_) | Outcome::Unknown) => Some((id, kind)),
            _ => None,
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (began, ended) = (self.began.as_secs_f64(), self.ended.as_secs_f64());
        let (user, node, call) = (self.user, self.node, self.call);
        write!(f, "{began:.4} to {ended:.4} s, user {user}, node {node}: {call:?}")
    }
}

/// A broken promise, as opposed to a run that could not be finished.
#[derive(Debug)]
pub(super) struct Violation(pub String);

impl Violation {
    pub(super) fn shown_by<'a>(what: &str, operations: impl IntoIterator<Item = &'a Operation>) -> Self {
        let lines: Vec<_> = operations.into_iter().map(Operation::to_string).collect();
        Self(format!("{what}:\n  {}", lines.join("\n  ")))
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Violation {}
