//! Why consensus did not do what was requested.

use openraft::errors::{
    ChangeMembershipError, ClientWriteError, ForwardReason, ForwardToLeader, InitializeError, LinearizableReadError,
    RaftError,
};
use serde::{Deserialize, Serialize};

use super::types::TypeConfig;

/// Why a proposal, a change of the members or a read index failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum ProposeError {
    #[error("not the leader")]
    NotLeader { leader: Option<u64> },
    /// A proposal may still be applied later.
    #[error("too few nodes answered in time")]
    NoQuorum,
    #[error("the proposal has {bytes} bytes, the limit is {limit}")]
    TooLarge { bytes: usize, limit: usize },
    #[error("{0}")]
    Refused(String),
    #[error("consensus has stopped: {0}")]
    Stopped(String),
}

impl ProposeError {
    pub(super) fn stopped(why: impl ToString) -> Self {
        Self::Stopped(why.to_string())
    }
}

impl From<ForwardToLeader<TypeConfig>> for ProposeError {
    fn from(forward: ForwardToLeader<TypeConfig>) -> Self {
        match forward.reason {
            // This node still counts as the leader, but no majority has answered it for too long.
            ForwardReason::LeaseExpired => Self::NoQuorum,
            ForwardReason::NotLeader | ForwardReason::LeadershipTransfer => Self::NotLeader {
                leader: forward.leader_id,
            },
        }
    }
}

impl From<ClientWriteError<TypeConfig>> for ProposeError {
    fn from(error: ClientWriteError<TypeConfig>) -> Self {
        match error {
            ClientWriteError::ForwardToLeader(forward) => forward.into(),
            // The next leader may or may not have the entry.
            ClientWriteError::LogEntryDiscarded(_) => Self::NoQuorum,
            // A new leader must commit an entry of its own first. This error makes the caller try again.
            ClientWriteError::ChangeMembershipError(ChangeMembershipError::UncommittedLeaderLog(_)) => Self::NoQuorum,
            ClientWriteError::PreconditionFailed(_)
            | ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_)) => Self::Refused(
                "another change of the members is in progress: run `portcullis cluster status`, then try again"
                    .to_owned(),
            ),
            other => Self::Refused(other.to_string()),
        }
    }
}

impl From<LinearizableReadError<TypeConfig>> for ProposeError {
    fn from(error: LinearizableReadError<TypeConfig>) -> Self {
        match error {
            LinearizableReadError::ForwardToLeader(forward) => forward.into(),
            LinearizableReadError::QuorumNotEnough(_) => Self::NoQuorum,
        }
    }
}

impl From<InitializeError<TypeConfig>> for ProposeError {
    fn from(error: InitializeError<TypeConfig>) -> Self {
        let why = match error {
            InitializeError::NotAllowed(_) => "this node already belongs to a cluster",
            InitializeError::NotInMembers(_) => "this node is not among the members",
            InitializeError::InvalidMembership(error) => return Self::Refused(error.to_string()),
        };
        Self::Refused(why.to_owned())
    }
}

impl<E: Into<Self>> From<RaftError<TypeConfig, E>> for ProposeError {
    fn from(error: RaftError<TypeConfig, E>) -> Self {
        match error {
            RaftError::APIError(error) => error.into(),
            RaftError::Fatal(fatal) => Self::stopped(fatal),
        }
    }
}
