//! Errors of writes, reads and membership changes.

use std::io;

use portcullis_model::auth::Reason;
use portcullis_store::{Outcome, Reply};
use serde::{Deserialize, Serialize};

use crate::raft::ProposeError;

/// Only a restore helps after most disks are lost. A node cannot tell that loss from a broken network, so the operator must check.
pub const LOST_MAJORITY_ADVICE: &str = "If most voters have lost their data, and no node names a leader, stop one that still has its \
                                        data, and run `portcullis restore` on its data folder";

/// Why a write or a membership change failed. Nodes send it to each other: variants are only added at the end.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum ClusterError {
    #[error(
        "the cluster is not initialised: start all of `cluster.initial_nodes`; without that setting, run `portcullis cluster init`"
    )]
    NotInitialized,
    #[error("this node is not ready: {0}")]
    NotReady(String),
    /// There is no leader with a quorum, or this node is not the leader.
    #[error("no quorum: {why}")]
    NoQuorum {
        why: String,
        /// Whether the write may still be applied. A retry with the same request id is safe.
        unknown: bool,
        /// The node to ask instead.
        leader: Option<u64>,
    },
    #[error("{0}")]
    Refused(String),
    #[error("node {0} is not a member")]
    NoSuchNode(u64),
    #[error("the change has {bytes} bytes, the limit is {limit}")]
    TooLarge { bytes: usize, limit: usize },
    #[error("deadline exceeded while waiting for {0}")]
    Deadline(String),
    #[error(
        "writes are refused because the disk of {} is almost full; free some space there (logins and deletions go on)",
        node_list(.0)
    )]
    DiskFull(Vec<u64>),
    /// Like [`Self::NotInitialized`], at an initial node that knows the cause.
    #[error("the cluster is not initialised: {0}")]
    NotFormed(String),
}

impl ClusterError {
    pub(super) fn refused(why: impl Into<String>) -> Self {
        Self::Refused(why.into())
    }

    /// The request was not sent, because this node knows no leader.
    pub(super) fn no_leader(why: impl Into<String>) -> Self {
        Self::NoQuorum {
            why: why.into(),
            unknown: false,
            leader: None,
        }
    }

    /// The request was sent but not confirmed, so it may still be applied.
    pub(super) fn unconfirmed(why: impl Into<String>) -> Self {
        Self::NoQuorum {
            why: why.into(),
            unknown: true,
            leader: None,
        }
    }

    /// The reason without the kind of the error.
    pub(super) fn why(self) -> String {
        match self {
            Self::NoQuorum { why, .. } | Self::NotReady(why) => why,
            error => error.to_string(),
        }
    }
}

/// Turns a refusal of the store into an error.
pub(super) fn require_accepted(outcome: Outcome) -> Result<(), ClusterError> {
    match outcome.reply {
        Reply::Refused(why) => Err(ClusterError::Refused(why.to_string())),
        _ => Ok(()),
    }
}

/// Converts the error of a message between nodes that cannot be encoded or decoded.
impl From<io::Error> for ClusterError {
    fn from(error: io::Error) -> Self {
        Self::Refused(format!(
            "a message between nodes is invalid: {error}; check that all nodes run the same version"
        ))
    }
}

impl From<ProposeError> for ClusterError {
    fn from(error: ProposeError) -> Self {
        match error {
            // The node led when the proposal began, so the proposal may be in the log of the next leader.
            ProposeError::NotLeader { leader } => Self::NoQuorum {
                why: "the leader has changed".to_owned(),
                unknown: true,
                leader,
            },
            ProposeError::NoQuorum => Self::unconfirmed(error.to_string()),
            ProposeError::TooLarge { bytes, limit } => Self::TooLarge { bytes, limit },
            ProposeError::Refused(why) => Self::Refused(why),
            ProposeError::Stopped(why) => Self::NotReady(format!("consensus has stopped: {why}")),
        }
    }
}

fn node_list(ids: &[u64]) -> String {
    let nodes: Vec<_> = ids.iter().map(|id| format!("node {id}")).collect();
    nodes.join(" and ")
}

/// Why this node cannot answer a read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}: {why}")]
pub struct ReadError {
    /// `NotReady`, `Stale`, `DeadlineExceeded`, or `BackendUnavailable` if a linearizable read finds no quorum.
    pub reason: Reason,
    pub why: String,
}

impl ReadError {
    pub(super) fn new(reason: Reason, why: impl Into<String>) -> Self {
        Self {
            reason,
            why: why.into(),
        }
    }
}
