//! The words for authenticators and for the results of logins.

use portcullis_model::auth::{FailureCause, Reason, StepVerdict, default_id};

use super::capitalized;
use crate::login::REQUEST_STEP;

pub const USER_EXPIRED: &str = "User expired";
pub const WEAK_HASH: &str = "Weak hash";

/// How pages present a mechanism.
pub struct MechanismWords {
    /// The name in the API.
    pub name: &'static str,
    pub title: &'static str,
    pub description: &'static str,
}

pub static MECHANISMS: &[MechanismWords] = &[
    MechanismWords {
        name: "password_based",
        title: "Password",
        description: "Username or client ID, and a password.",
    },
    MechanismWords {
        name: "jwt",
        title: "Token",
        description: "Signed by your identity provider.",
    },
    MechanismWords {
        name: "scram",
        title: "SCRAM",
        description: "The password is never sent.",
    },
    MechanismWords {
        name: "certificate",
        title: "Certificate",
        description: "The broker checks its key.",
    },
    MechanismWords {
        name: "cinfo",
        title: "Client information",
        description: "No password needed.",
    },
    MechanismWords {
        name: "anonymous",
        title: "No credentials",
        description: "For public topics.",
    },
    MechanismWords {
        name: "rules",
        title: "Rule source",
        description: "Decides about topics, not logins.",
    },
];

pub fn mechanism(name: &str) -> &str {
    MECHANISMS
        .iter()
        .find(|known| known.name == name)
        .map_or(name, |known| known.title)
}

/// The operator's name for an authenticator, otherwise its product: `PostgreSQL`.
pub fn authenticator(id: &str) -> &str {
    let id = id.split_once('/').map_or(id, |(id, _namespace)| id);
    let mut kinds = portcullis_backends::kinds().iter();
    kinds
        .find(|kind| id.ends_with(kind.backend) && default_id(kind.mechanism, kind.backend) == id)
        .map_or(id, |kind| kind.title)
}

pub fn reason(reason: Reason) -> String {
    match reason {
        Reason::BadUsernameOrPassword | Reason::ScramBadProof => "Wrong password",
        Reason::CredentialExpired => "Expired or weak hash",
        Reason::ClientIdMismatch => "Wrong client ID",
        Reason::CertificateNameMismatch => "Wrong name in certificate",
        Reason::Locked => "Name is locked",
        Reason::RateLimited => "Address is rate limited",
        Reason::TokenBadSignature => "Wrong signature",
        Reason::TokenUnknownKey => "Unknown signing key",
        Reason::TokenClaimMismatch => "Wrong claim",
        Reason::TokenMalformed => "Not a token",
        Reason::ScramBadState => "Invalid SCRAM exchange",
        Reason::BackendUnavailable => "Backend is down",
        Reason::BackendTimeout => "Backend timed out",
        Reason::BackendBadResponse => "Backend sent an error",
        Reason::Overloaded => "Node overloaded",
        Reason::Stale => "Data too old",
        Reason::PreconditionFalse => "Precondition not met",
        Reason::MethodMismatch => "Other login method",
        Reason::Disabled => "Switched off",
        _ => return capitalized(&reason.name().to_lowercase().replace('_', " ")),
    }
    .to_owned()
}

pub const fn verdict(verdict: StepVerdict) -> &'static str {
    match verdict {
        StepVerdict::Allowed => "Allowed",
        StepVerdict::Denied => "Denied",
        StepVerdict::NotFound => "Not found",
        StepVerdict::Skipped => "Skipped",
        StepVerdict::Failed => "Error",
        StepVerdict::Continues => "Continues",
        StepVerdict::NotReached => "Not reached",
    }
}

/// A reason that names the backend: `PostgreSQL is down`.
pub fn reason_at(why: Reason, id: &str) -> String {
    if id.is_empty() {
        reason(why)
    } else if id == REQUEST_STEP && why == Reason::BackendUnavailable {
        // The released API gives this reason to a linearizable login without a quorum.
        "No quorum".to_owned()
    } else {
        reason(why).replace("Backend", authenticator(id))
    }
}

/// The words for the reason of a step. Its detail distinguishes a weak hash from an expired user.
pub fn reason_of_step(why: Reason, id: &str, detail: Option<&str>) -> String {
    match (why, detail) {
        (Reason::CredentialExpired, Some(detail)) if detail.contains(Reason::WEAK_HASH_DETAIL) => WEAK_HASH.to_owned(),
        (Reason::CredentialExpired, Some(_)) => USER_EXPIRED.to_owned(),
        _ => reason_at(why, id),
    }
}

/// The error of a backend, shortened to its cause.
pub fn cause(error: &str) -> String {
    match FailureCause::of(error) {
        FailureCause::ConnectionRefused => "Connection refused".to_owned(),
        FailureCause::UnknownHost => "Server name not found. Check the address".to_owned(),
        FailureCause::Other(detail) => capitalized(detail.trim_end_matches('.')),
    }
}
