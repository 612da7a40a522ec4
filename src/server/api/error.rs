//! Converts errors to gRPC statuses.

use std::collections::HashMap;
use std::time::Duration;

use portcullis_model::auth::Reason;
use portcullis_model::fields::Violation;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

use super::error_size::truncate;
use crate::admin::{AdminError, LostSecret, UnavailableReason};
use crate::login::LoginError;

/// The domain of the reasons in `google.rpc.ErrorInfo`.
const DOMAIN: &str = "portcullis";
/// When a client should retry, here or at another node.
const RETRY_DELAY: Duration = Duration::from_millis(200);

// These limits keep an error readable. `error_size.rs` makes it fit its trailers.
const MAX_VIOLATIONS: usize = 32;
/// Size of a violation's field and of its description. Both may repeat what the client sent.
const MAX_TEXT_BYTES: usize = 512;
/// A longer message is replaced by the number of violations. So the message has that number if some must be left out.
const MAX_MESSAGE_BYTES: usize = 1024;

/// A status with a reason. UNAVAILABLE and RESOURCE_EXHAUSTED also say when to retry.
pub fn status(code: Code, reason: &str, message: impl Into<String>) -> Status {
    let mut details = ErrorDetails::new();
    if matches!(code, Code::Unavailable | Code::ResourceExhausted) {
        details.set_retry_info(Some(RETRY_DELAY));
    }
    with_details(code, reason, message, vec![], details)
}

/// The status for a caller whose role is too low.
pub fn permission_denied(role: &str, message: impl Into<String>) -> Status {
    let metadata = vec![("role", role.to_owned())];
    let details = ErrorDetails::new();
    with_details(Code::PermissionDenied, "PERMISSION_DENIED", message, metadata, details)
}

pub(super) fn unauthenticated(message: &str) -> Status {
    status(Code::Unauthenticated, "UNAUTHENTICATED", message)
}

/// The status for a caller without a key at a node that knows none yet. `doctor` shows `not_ready` in place of advice on keys.
pub(super) fn no_keys_yet(not_ready: String) -> Status {
    let message = format!("no API key is known here yet, because {not_ready}");
    let metadata = vec![("not_ready", not_ready)];
    with_details(
        Code::Unauthenticated,
        "UNAUTHENTICATED",
        message,
        metadata,
        ErrorDetails::new(),
    )
}

/// Gives a reason to the errors with which tonic refuses a message before a service sees it.
pub(super) fn add_missing_reason(headers: &mut http::HeaderMap) {
    if headers.contains_key(Status::GRPC_STATUS_DETAILS) {
        return;
    }
    let Some(bare) = Status::from_header_map(headers) else {
        return;
    };
    let reason = match bare.code() {
        Code::OutOfRange | Code::ResourceExhausted => "TOO_LARGE",
        Code::Internal => "INTERNAL",
        Code::Unimplemented => "UNIMPLEMENTED",
        _ => return,
    };
    let whole = with_details(bare.code(), reason, bare.message(), vec![], ErrorDetails::new());
    // The message comes from a header, so it fits one.
    let _valid = whole.add_header(headers);
}

fn with_details(
    code: Code,
    reason: &str,
    message: impl Into<String>,
    metadata: Vec<(&str, String)>,
    mut details: ErrorDetails,
) -> Status {
    let metadata = metadata.into_iter().map(|(key, value)| (key.to_owned(), value));
    details.set_error_info(reason, DOMAIN, metadata.collect::<HashMap<_, _>>());
    Status::with_error_details(code, message, details)
}

impl From<LoginError> for Status {
    fn from(error: LoginError) -> Self {
        match error {
            LoginError::Invalid(violations) => AdminError::Invalid(violations).into(),
            LoginError::OtherChain { .. } | LoginError::OtherNamespace(_) => {
                permission_denied("CLIENT", error.to_string())
            }
            LoginError::Undecided { reason, message } => {
                let code = match reason {
                    Reason::DeadlineExceeded => Code::DeadlineExceeded,
                    Reason::Overloaded => Code::ResourceExhausted,
                    _ => Code::Unavailable,
                };
                status(code, reason.name(), message)
            }
        }
    }
}

impl From<AdminError> for Status {
    fn from(error: AdminError) -> Self {
        let mut message = error.to_string();
        let mut details = ErrorDetails::new();
        let (code, reason, metadata) = match error {
            AdminError::Forbidden(_) => (Code::PermissionDenied, "PERMISSION_DENIED", Vec::new()),
            AdminError::NotFound { kind, name } => (Code::NotFound, "NOT_FOUND", vec![("kind", kind), ("name", name)]),
            AdminError::AlreadyExists { kind, name } => (
                Code::AlreadyExists,
                "ALREADY_EXISTS",
                vec![("kind", kind), ("name", name)],
            ),
            AdminError::UserExists { user_id, authenticator } => {
                let kind = ("kind", "user".to_owned());
                let metadata = vec![kind, ("name", user_id), ("authenticator", authenticator)];
                (Code::AlreadyExists, "ALREADY_EXISTS", metadata)
            }
            AdminError::SecretLost { secret, request_id } => {
                let outcome = ("outcome", "secret_lost".to_owned());
                // Callers of earlier releases know these errors by their different codes.
                if secret == LostSecret::Password {
                    (Code::FailedPrecondition, "FAILED_PRECONDITION", vec![outcome])
                } else {
                    let metadata = vec![outcome, ("kind", "request".to_owned()), ("name", request_id)];
                    (Code::AlreadyExists, "ALREADY_EXISTS", metadata)
                }
            }
            AdminError::RevisionMismatch {
                kind,
                name,
                expected,
                actual,
            } => {
                let revisions = [("expected", expected.to_string()), ("actual", actual.to_string())];
                let metadata = [("kind", kind), ("name", name)].into_iter().chain(revisions).collect();
                (Code::Aborted, "REVISION_MISMATCH", metadata)
            }
            AdminError::Invalid(violations) => {
                if violations.len() > MAX_VIOLATIONS || message.len() > MAX_MESSAGE_BYTES {
                    message = format!("invalid request: {} violations", violations.len());
                }
                add_violations(&mut details, &violations);
                (Code::InvalidArgument, "INVALID_ARGUMENT", vec![])
            }
            AdminError::Precondition(_) => (Code::FailedPrecondition, "FAILED_PRECONDITION", vec![]),
            AdminError::Unavailable {
                reason,
                retry_after,
                unknown,
                ..
            } => {
                details.set_retry_info(Some(retry_after));
                let code = match reason {
                    UnavailableReason::Overloaded | UnavailableReason::DiskFull => Code::ResourceExhausted,
                    _ => Code::Unavailable,
                };
                let outcome = unknown.then(|| ("outcome", "unknown".to_owned()));
                (code, reason.name(), outcome.into_iter().collect())
            }
            AdminError::TooLarge { limit, .. } => {
                (Code::InvalidArgument, "TOO_LARGE", vec![("limit", limit.to_string())])
            }
            AdminError::Deadline(_) => (Code::DeadlineExceeded, "DEADLINE_EXCEEDED", vec![]),
            AdminError::Internal(_) => {
                tracing::error!(error = %message, "admin request failed");
                (Code::Internal, "INTERNAL", vec![])
            }
        };
        with_details(code, reason, message, metadata, details)
    }
}

fn add_violations(details: &mut ErrorDetails, violations: &[Violation]) {
    for violation in violations.iter().take(MAX_VIOLATIONS) {
        let field = truncate(&violation.field, MAX_TEXT_BYTES);
        details.add_bad_request_violation(field, truncate(&violation.why, MAX_TEXT_BYTES));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_mismatch_is_aborted_and_names_both_revisions() {
        let error = AdminError::RevisionMismatch {
            kind: "user".into(),
            name: "ann".into(),
            expected: 3,
            actual: 8,
        };
        let status = Status::from(error);
        let info = status.get_details_error_info().unwrap();
        assert_eq!(
            (status.code(), info.reason.as_str()),
            (Code::Aborted, "REVISION_MISMATCH")
        );
        assert_eq!(
            (info.domain.as_str(), info.metadata["actual"].as_str()),
            ("portcullis", "8")
        );
    }

    #[test]
    fn an_existing_user_is_named_with_its_authenticator() {
        let status = Status::from(AdminError::UserExists {
            user_id: "ann".into(),
            authenticator: "scram".into(),
        });
        let info = status.get_details_error_info().unwrap();
        assert_eq!(
            (status.code(), info.reason.as_str()),
            (Code::AlreadyExists, "ALREADY_EXISTS")
        );
        assert_eq!(
            (info.metadata["name"].as_str(), info.metadata["authenticator"].as_str()),
            ("ann", "scram")
        );
    }

    #[test]
    fn every_violation_is_listed() {
        let violations = ["a", "b"].map(|field| Violation {
            field: field.into(),
            why: "is bad".into(),
        });
        let status = Status::from(AdminError::Invalid(violations.into()));
        let listed = status.get_details_bad_request().unwrap().field_violations;
        assert_eq!((status.code(), listed.len()), (Code::InvalidArgument, 2));
        assert_eq!(
            (listed[1].field.as_str(), listed[1].description.as_str()),
            ("b", "is bad")
        );
    }

    #[test]
    fn an_error_without_a_quorum_says_when_to_retry_and_whether_the_outcome_is_unknown() {
        let retry_after = Duration::from_secs(1);
        let reason = UnavailableReason::NoQuorum;
        let why = "no quorum".to_owned();
        let status = Status::from(AdminError::Unavailable {
            reason,
            why,
            retry_after,
            unknown: true,
        });
        let info = status.get_details_error_info().unwrap();
        assert_eq!((status.code(), info.reason.as_str()), (Code::Unavailable, "NO_QUORUM"));
        assert_eq!(info.metadata["outcome"], "unknown");
        assert_eq!(status.get_details_retry_info().unwrap().retry_delay, Some(retry_after));
    }

    #[test]
    fn an_overload_differs_from_an_unavailable_node() {
        let error = AdminError::Unavailable {
            reason: UnavailableReason::Overloaded,
            why: "too many passwords wait to be hashed".into(),
            retry_after: Duration::from_secs(1),
            unknown: false,
        };
        let status = Status::from(error);
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert_eq!(status.get_details_error_info().unwrap().reason, "OVERLOADED");
        assert!(status.get_details_retry_info().is_some());
    }

    #[test]
    fn an_undecided_login_says_why_and_whether_to_retry() {
        for (reason, code, has_retry) in [
            (Reason::Stale, Code::Unavailable, true),
            (Reason::Overloaded, Code::ResourceExhausted, true),
            (Reason::DeadlineExceeded, Code::DeadlineExceeded, false),
        ] {
            let message = "no quorum for 400 s".to_owned();
            let status = Status::from(LoginError::Undecided { reason, message });
            let details = status.get_error_details();
            assert_eq!((status.code(), details.retry_info().is_some()), (code, has_retry));
            let info = details.error_info().unwrap();
            assert_eq!(
                (info.reason.as_str(), info.domain.as_str()),
                (reason.name(), "portcullis")
            );
        }
    }
}
