//! Errors of administrative operations, for every interface.

use std::time::Duration;

use portcullis_cluster::{ClusterError, ReadError};
use portcullis_foreign::user_files::UserFileError;
use portcullis_hash::HashError;
use portcullis_model::auth::Reason;
use portcullis_model::fields::Violation;
use portcullis_store::{RecordLimit, Refusal, StoreError, WriteOptions};

/// Suggested to clients after errors that pass.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// What to do about settings that are too large.
pub(crate) const USE_FILES: &str = "put certificates and keys into files on the nodes, and name them as `file:NAME`";

/// Why the cluster or this node cannot answer now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnavailableReason {
    NoQuorum,
    /// The node is starting or stopping.
    NotReady,
    /// The node has had no contact with a quorum for too long.
    Stale,
    /// The cluster does not exist yet.
    NotInitialized,
    Overloaded,
    DiskFull,
    AuditUnavailable,
}

impl UnavailableReason {
    /// The name in the gRPC API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoQuorum => "NO_QUORUM",
            Self::NotReady => "NOT_READY",
            Self::Stale => "STALE",
            Self::NotInitialized => "NOT_INITIALIZED",
            Self::Overloaded => "OVERLOADED",
            Self::DiskFull => "DISK_FULL",
            Self::AuditUnavailable => "AUDIT_UNAVAILABLE",
        }
    }
}

/// A secret that only the response to the first attempt of a request has had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LostSecret {
    Password,
    ApiKey { id: String },
    Invitation,
}

impl LostSecret {
    fn advice(&self) -> String {
        match self {
            Self::Password => "a generated password cannot be shown again: rotate the password".to_owned(),
            Self::ApiKey { id } => format!("its API key cannot be shown again: rotate the key `{id}`"),
            Self::Invitation => "its invitation cannot be shown again: invite the account without a role".to_owned(),
        }
    }

    pub(crate) fn error(self, options: &WriteOptions) -> AdminError {
        AdminError::SecretLost {
            secret: self,
            request_id: options.request_id.clone(),
        }
    }
}

/// Why an operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    #[error("{kind} `{name}` does not exist")]
    NotFound { kind: String, name: String },
    #[error("{kind} `{name}` already exists")]
    AlreadyExists { kind: String, name: String },
    /// The user exists in one of several databases in which it was to be created.
    #[error("user `{user_id}` of `{authenticator}` already exists")]
    UserExists { user_id: String, authenticator: String },
    /// A retry cannot get the secret that its first attempt has made, because only a hash of it is stored.
    #[error("an earlier request had this id, and {} with a new request id", .secret.advice())]
    SecretLost { secret: LostSecret, request_id: String },
    /// The object has changed since it was read.
    #[error("{kind} `{name}` is at revision {actual}, not {expected}")]
    RevisionMismatch {
        kind: String,
        name: String,
        expected: u64,
        actual: u64,
    },
    /// The request is invalid. Lists all violations.
    #[error("invalid request: {}", join(.0))]
    Invalid(Vec<Violation>),
    /// The operator may not do this.
    #[error("{0}")]
    Forbidden(String),
    /// The request is valid, but not in the current state.
    #[error("{0}")]
    Precondition(String),
    /// The same request can succeed later. `unknown`: a write may have been applied; repeat it with the same request id.
    #[error("{why}")]
    Unavailable {
        reason: UnavailableReason,
        why: String,
        retry_after: Duration,
        unknown: bool,
    },
    #[error("{what} has more than {limit} bytes")]
    TooLarge { what: String, limit: usize },
    #[error("deadline exceeded while waiting for {0}")]
    Deadline(String),
    /// A fault of this node.
    #[error("{0}")]
    Internal(String),
}

impl From<Violation> for AdminError {
    fn from(violation: Violation) -> Self {
        Self::Invalid(vec![violation])
    }
}

impl AdminError {
    /// An error with one violation.
    pub fn invalid(field: impl Into<String>, why: impl Into<String>) -> Self {
        Self::Invalid(vec![Violation::new(field, why)])
    }

    pub(crate) fn not_found(kind: &str, name: &str) -> Self {
        Self::NotFound {
            kind: kind.into(),
            name: name.into(),
        }
    }

    /// An import has met hashes that cannot be read without their algorithm.
    pub(crate) fn algorithm_needed() -> Self {
        let why = "is needed, because the hashes do not say how they were made: \
                   name the algorithm that made them, such as `sha256`, and the position of the salt";
        Self::invalid("algorithm", why)
    }

    /// An operator has stopped an import.
    pub(crate) fn import_stopped() -> Self {
        Self::Precondition("the import was stopped".to_owned())
    }

    pub(crate) fn unavailable(reason: UnavailableReason, why: impl Into<String>) -> Self {
        Self::Unavailable {
            reason,
            why: why.into(),
            retry_after: RETRY_AFTER,
            unknown: false,
        }
    }

    /// Fails if there are violations.
    pub(crate) fn unless_empty(violations: Vec<Violation>) -> Result<(), Self> {
        if violations.is_empty() {
            Ok(())
        } else {
            Err(Self::Invalid(violations))
        }
    }
}

/// The violation of an update that changes nothing.
pub(crate) fn nothing_to_change() -> Violation {
    Violation::new("update_mask", "names no field, and the request sets none")
}

fn join(violations: &[Violation]) -> String {
    let violations: Vec<_> = violations.iter().map(ToString::to_string).collect();
    violations.join("; ")
}

impl From<ClusterError> for AdminError {
    fn from(error: ClusterError) -> Self {
        let why = error.to_string();
        match error {
            ClusterError::NotInitialized | ClusterError::NotFormed(_) => {
                Self::unavailable(UnavailableReason::NotInitialized, why)
            }
            ClusterError::NotReady(_) => Self::unavailable(UnavailableReason::NotReady, why),
            ClusterError::NoQuorum { unknown, .. } => Self::Unavailable {
                reason: UnavailableReason::NoQuorum,
                why,
                retry_after: RETRY_AFTER,
                unknown,
            },
            ClusterError::Refused(why) => Self::Precondition(why),
            ClusterError::NoSuchNode(id) => Self::not_found("node", &id.to_string()),
            ClusterError::TooLarge { limit, .. } => Self::TooLarge {
                what: "the change".into(),
                limit,
            },
            ClusterError::Deadline(what) => Self::Deadline(what),
            ClusterError::DiskFull(_) => Self::unavailable(UnavailableReason::DiskFull, why),
        }
    }
}

impl From<ReadError> for AdminError {
    fn from(error: ReadError) -> Self {
        match error.reason {
            Reason::NotReady => Self::unavailable(UnavailableReason::NotReady, error.why),
            Reason::Stale => Self::unavailable(UnavailableReason::Stale, error.why),
            Reason::DeadlineExceeded => Self::Deadline(error.why),
            Reason::Overloaded => Self::unavailable(UnavailableReason::Overloaded, error.why),
            _ => Self::unavailable(UnavailableReason::NoQuorum, error.why),
        }
    }
}

impl From<Refusal> for AdminError {
    fn from(refusal: Refusal) -> Self {
        let limit = refusal.exceeded_limit();
        match refusal {
            Refusal::AlreadyExists { kind, name } => Self::AlreadyExists { kind, name },
            Refusal::NotFound { kind, name } => Self::NotFound { kind, name },
            Refusal::RevisionMismatch {
                kind,
                name,
                expected,
                actual,
            } => Self::RevisionMismatch {
                kind,
                name,
                expected,
                actual,
            },
            Refusal::Revoked(_) => Self::Forbidden(refusal.to_string()),
            Refusal::Copied { .. } => Self::Precondition(refusal.to_string()),
            // The text of a refusal is stored, so the advice is added here.
            Refusal::Invalid { field, why } if limit == Some(RecordLimit::BeforeFinalising) => {
                let mut why = format!("{why} until the upgrade is finalised: run `portcullis cluster finalise`");
                if field == "settings" {
                    why = format!("{why}, or {USE_FILES}");
                }
                Self::invalid(field, why)
            }
            Refusal::Invalid { field, why } => Self::invalid(field, why),
            Refusal::UserExists { user_id, authenticator } => Self::UserExists { user_id, authenticator },
        }
    }
}

impl From<UserFileError> for AdminError {
    fn from(error: UserFileError) -> Self {
        match error {
            UserFileError::Invalid(violations) | UserFileError::Header(violations) => Self::Invalid(violations),
            UserFileError::TooLarge { what, limit } => Self::TooLarge { what, limit },
            UserFileError::Stopped => Self::Internal("the reading of the file was stopped".to_owned()),
        }
    }
}

impl From<HashError> for AdminError {
    fn from(error: HashError) -> Self {
        let why = error.to_string();
        match error {
            HashError::Overloaded | HashError::TimedOut => Self::unavailable(UnavailableReason::Overloaded, why),
            HashError::Stopped => Self::unavailable(UnavailableReason::NotReady, why),
            HashError::TooLong { .. } | HashError::Prohibited(_) => Self::invalid("password", why),
            HashError::TooLarge { .. } => Self::invalid("algorithm", why),
            HashError::Unusable(_) | HashError::NoRandomness(_) => Self::Internal(why),
        }
    }
}

impl From<StoreError> for AdminError {
    fn from(error: StoreError) -> Self {
        Self::Internal(error.to_string())
    }
}
