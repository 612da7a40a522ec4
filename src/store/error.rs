//! Errors of the store.

use std::io;

/// Why the store failed. If it happens while an entry is applied or a snapshot installed, the node stops.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("store: cannot {action}: {source}")]
    Io { action: String, source: io::Error },
    #[error("store: `{what}` is damaged: {why}")]
    Damaged { what: String, why: String },
    #[error("store: {0} has a format that this release does not know: install the release that wrote it")]
    UnknownFormat(String),
    /// The log has all that is missing.
    #[error("store: the node has stopped while it wrote a large change")]
    Unfinished,
    /// The cluster has a version that this program does not know.
    #[error("{0}")]
    TooNew(String),
    /// The state and the journal do not fit together, and the state may be the last copy of the data.
    #[error("store: {0}")]
    Mismatch(String),
}

impl StoreError {
    pub(super) fn io(action: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io {
            action: action.into(),
            source,
        }
    }

    pub(super) fn damaged(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self::Damaged {
            what: what.into(),
            why: why.into(),
        }
    }

    pub(super) fn closed() -> Self {
        Self::io("use the database")(io::Error::other("it is closed"))
    }

    /// Whether a new database would help. It would not help against a full disk.
    pub(super) fn is_damage(&self) -> bool {
        use io::ErrorKind as Kind;
        match self {
            Self::Damaged { .. } | Self::Unfinished => true,
            Self::UnknownFormat(_) | Self::TooNew(_) | Self::Mismatch(_) => false,
            Self::Io { source, .. } => matches!(
                source.kind(),
                Kind::UnexpectedEof | Kind::InvalidData | Kind::InvalidInput | Kind::NotFound | Kind::Other
            ),
        }
    }
}

impl From<sled::Error> for StoreError {
    fn from(error: sled::Error) -> Self {
        match error {
            sled::Error::Io(source) => Self::io("use the database")(source),
            damage => Self::damaged("database", damage.to_string()),
        }
    }
}
