//! How an audited call has ended. Events carry the outcome as text, in the files and in the API.

use super::AuditEvent;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditOutcome {
    Ok,
    /// The caller was not authenticated, or lacked the permission.
    Denied,
    Failed,
    /// The call was dropped before it had a result.
    Cancelled,
}

impl AuditOutcome {
    /// Returns `None` if the event has no outcome yet, or one that this release does not know.
    pub fn of(event: &AuditEvent) -> Option<Self> {
        let all = [Self::Ok, Self::Denied, Self::Failed, Self::Cancelled];
        all.into_iter().find(|outcome| outcome.name() == event.outcome)
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Denied => "denied",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

impl From<AuditOutcome> for String {
    fn from(outcome: AuditOutcome) -> Self {
        outcome.name().to_owned()
    }
}
