//! The causes of a backend's failure that have their own advice.

use crate::auth::logins::reason::Reason;

/// Why a backend has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureCause<'a> {
    /// No server listens at the address.
    ConnectionRefused,
    /// The name of the server cannot be resolved.
    UnknownHost,
    /// The detail of any other error, without the name of its reason.
    Other(&'a str),
}

impl<'a> FailureCause<'a> {
    /// The cause of the error of a [`crate::auth::Health`] or of a step of a login.
    ///
    /// These errors are text: some drivers keep no more of an error of the system, and nodes of version 0.1.0 send no more.
    pub fn of(error: &'a str) -> Self {
        if error.contains("Connection refused") {
            return Self::ConnectionRefused;
        }
        if error.contains("failed to lookup address") {
            return Self::UnknownHost;
        }
        let detail = |reason: &Reason| error.strip_prefix(reason.name())?.strip_prefix(": ");
        Self::Other(Reason::ALL.iter().find_map(detail).unwrap_or(error))
    }
}

#[cfg(test)]
mod tests {
    use super::{FailureCause, Reason};
    use crate::auth::ProviderError;

    #[test]
    fn the_cause_is_the_same_with_and_without_the_reason() {
        for (detail, cause) in [
            ("Connection refused (os error 111)", FailureCause::ConnectionRefused),
            (
                "failed to lookup address information: Name or service not known",
                FailureCause::UnknownHost,
            ),
            ("ERROR: no such table", FailureCause::Other("ERROR: no such table")),
        ] {
            let error = ProviderError::new(Reason::BackendUnavailable, detail).to_string();
            assert_eq!([FailureCause::of(detail), FailureCause::of(&error)], [cause; 2]);
        }
    }
}
