//! What commands return, and why they are refused.

use std::sync::Arc;

use portcullis_model::auth::{AuthenticatorRecord, ChainRules, ClusterSettings, UserKey, UserRecord};
use serde::{Deserialize, Serialize};

use crate::command::{EditCounts, ImportCounts};
use crate::operators::records::{AccountRecord, OperatorRecord};
use crate::state::value::MAX_OLD_VALUE;

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// The Raft index at which the command was applied. A retry has the index of the first attempt.
    pub revision: u64,
    pub reply: Reply,
}

impl Outcome {
    /// Turns a refusal into an error.
    pub fn accepted(self) -> Result<Self, Refusal> {
        match self.reply {
            Reply::Refused(refusal) => Err(refusal),
            _ => Ok(self),
        }
    }
}

/// What a command returns. Records are returned as they are stored now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    Done,
    /// Nothing has changed.
    Refused(Refusal),
    /// The written user, or the first of several.
    User {
        key: UserKey,
        user: Box<UserRecord>,
    },
    UsersDeleted {
        deleted: u64,
        missing: u64,
    },
    Imported(ImportCounts),
    Authenticator(Box<AuthenticatorRecord>),
    /// `users`: how many were deleted with it.
    AuthenticatorDeleted {
        existed: bool,
        users: u64,
    },
    Chain(Vec<AuthenticatorRecord>),
    Operator(Arc<OperatorRecord>),
    Account(Arc<AccountRecord>),
    Settings(Arc<ClusterSettings>),
    ChainRules(Arc<ChainRules>),
    /// The number of removed bans.
    Removed(u64),
    UsersEdited(EditCounts),
}

/// Why a command has changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    #[error("{kind} `{name}` already exists")]
    AlreadyExists { kind: String, name: String },
    #[error("{kind} `{name}` does not exist")]
    NotFound { kind: String, name: String },
    #[error("{kind} `{name}` is at revision {actual}, not {expected}")]
    RevisionMismatch {
        kind: String,
        name: String,
        expected: u64,
        actual: u64,
    },
    #[error("`{field}`: {why}")]
    Invalid { field: String, why: String },
    /// One of several users that are created together.
    #[error("user `{user_id}` of `{authenticator}` already exists")]
    UserExists { user_id: String, authenticator: String },
    #[error("operator `{0}` was deleted, has expired or has lost its role")]
    Revoked(String),
    #[error("{what} is a copy that this site gets from its centre: change it at {centre}")]
    Copied { what: String, centre: String },
}

/// Which limit a record exceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordLimit {
    /// The limit of cluster version 1. Finalising the upgrade raises it.
    BeforeFinalising,
    Final,
}

impl Refusal {
    /// The limit, if a record was too large. Release 0.1.0 knows no such variant, and its nodes must store the same text.
    pub fn exceeded_limit(&self) -> Option<RecordLimit> {
        let Self::Invalid { why, .. } = self else {
            return None;
        };
        let (_, limit) = why.strip_prefix("makes the record ")?.rsplit_once(' ')?;
        Some(if limit.parse::<usize>() == Ok(MAX_OLD_VALUE) {
            RecordLimit::BeforeFinalising
        } else {
            RecordLimit::Final
        })
    }

    pub(crate) fn already_exists(kind: &str, name: &str) -> Self {
        Self::AlreadyExists {
            kind: kind.to_owned(),
            name: shortened(name),
        }
    }

    pub(crate) fn not_found(kind: &str, name: &str) -> Self {
        Self::NotFound {
            kind: kind.to_owned(),
            name: shortened(name),
        }
    }

    pub(crate) fn revision_mismatch(kind: &str, name: &str, expected: u64, actual: u64) -> Self {
        Self::RevisionMismatch {
            kind: kind.to_owned(),
            name: shortened(name),
            expected,
            actual,
        }
    }

    pub(crate) fn invalid(field: impl Into<String>, why: impl Into<String>) -> Self {
        Self::Invalid {
            field: field.into(),
            why: why.into(),
        }
    }
}

/// A name for a refusal. Refusals are stored with their requests, and a name that was not accepted can have any length.
pub(crate) fn shortened(name: &str) -> String {
    const MAX_BYTES: usize = 256;
    match name.char_indices().find(|(at, _)| *at >= MAX_BYTES) {
        Some((end, _)) => format!("{}…", name.get(..end).unwrap_or_default()),
        None => name.to_owned(),
    }
}
