//! Errors of the journal.

use std::{fmt, io};

/// Why the journal failed. Failed operations are never retried.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    #[error("journal `{0}` is in use by another process")]
    Locked(String),
    /// The journal belongs to another node, cluster or version.
    #[error("journal: {0}")]
    Refused(String),
    #[error("journal is damaged: {0}")]
    Damaged(String),
    #[error("journal: cannot {action}: {why}")]
    Io { action: String, why: String },
}

impl JournalError {
    pub(super) fn io(action: &str, why: impl fmt::Display) -> Self {
        Self::Io {
            action: action.to_owned(),
            why: why.to_string(),
        }
    }

    pub(super) fn closed() -> Self {
        Self::io("use it", "it is closed")
    }
}

impl From<JournalError> for io::Error {
    fn from(error: JournalError) -> Self {
        Self::other(error)
    }
}

pub(super) fn disk_error(action: &'static str) -> impl Fn(io::Error) -> JournalError {
    move |why| JournalError::io(action, why)
}

pub(super) fn redb_error<E: Into<redb::Error>>(action: &'static str) -> impl Fn(E) -> JournalError {
    move |error| match error.into() {
        redb::Error::Corrupted(why) => JournalError::Damaged(why),
        redb::Error::TableDoesNotExist(name) => JournalError::Damaged(format!("table `{name}` is missing")),
        other => JournalError::io(action, other),
    }
}
