//! Why a login was denied, skipped or could not be decided: the list that the public API defines.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! reasons {
    ($($variant:ident = $name:literal: $doc:literal),+ $(,)?) => {
        /// Why a login was denied, skipped or could not be decided. New reasons go to the end.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub enum Reason { $(#[doc = $doc] $variant),+ }

        impl Reason {
            /// Every reason, in the order of the public API.
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// The name in the public API.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name),+ }
            }
        }
    };
}

reasons! {
    BadUsernameOrPassword = "BAD_USERNAME_OR_PASSWORD": "wrong password; clients also get it for reasons that would help an attacker",
    NotAuthorized = "NOT_AUTHORIZED": "no authenticator allowed the client",
    NoAuthenticator = "NO_AUTHENTICATOR": "the chain has no enabled authenticator, and the cluster denies such logins",
    UnknownUser = "UNKNOWN_USER": "no such user",
    UserDisabled = "USER_DISABLED": "the user is disabled",
    CredentialExpired = "CREDENTIAL_EXPIRED": "the user has expired, or its kind of hash is no longer accepted",
    Locked = "LOCKED": "too many wrong passwords for the name",
    RateLimited = "RATE_LIMITED": "too many wrong passwords from the address",
    TokenExpired = "TOKEN_EXPIRED": "`exp` is in the past",
    TokenNotYetValid = "TOKEN_NOT_YET_VALID": "`nbf` or `iat` is in the future",
    TokenBadSignature = "TOKEN_BAD_SIGNATURE": "the signature is invalid",
    TokenUnknownKey = "TOKEN_UNKNOWN_KEY": "no key has the token's key ID",
    TokenClaimMismatch = "TOKEN_CLAIM_MISMATCH": "a claim does not have the required value",
    TokenMalformed = "TOKEN_MALFORMED": "not a token",
    ScramBadProof = "SCRAM_BAD_PROOF": "the client's proof is wrong",
    ScramBadState = "SCRAM_BAD_STATE": "the exchange is unknown, expired or from another cluster",
    BackendUnavailable = "BACKEND_UNAVAILABLE": "a backend failed, and no other authenticator decided",
    BackendTimeout = "BACKEND_TIMEOUT": "the backend did not respond in time",
    BackendBadResponse = "BACKEND_BAD_RESPONSE": "the backend responded with an error or with invalid data",
    DeadlineExceeded = "DEADLINE_EXCEEDED": "the caller's deadline passed",
    Overloaded = "OVERLOADED": "a queue of this node is full or too slow",
    NotReady = "NOT_READY": "this node is starting or stopping, or cannot continue a SCRAM exchange",
    Stale = "STALE": "this node has had no contact with a quorum for too long",
    PreconditionFalse = "PRECONDITION_FALSE": "the authenticator's precondition excludes the client",
    PreconditionError = "PRECONDITION_ERROR": "the precondition could not be evaluated",
    MissingCredential = "MISSING_CREDENTIAL": "the client did not send what the authenticator needs",
    MethodMismatch = "METHOD_MISMATCH": "the client uses another authentication method",
    Disabled = "DISABLED": "the authenticator is disabled",
    ClientIdMismatch = "CLIENT_ID_MISMATCH": "the password is right, but the user is tied to another client ID",
    CertificateUntrusted = "CERTIFICATE_UNTRUSTED": "the certificate is not from the CA, not for clients, or not the pinned one",
    CertificateExpired = "CERTIFICATE_EXPIRED": "the certificate has expired",
    CertificateNotYetValid = "CERTIFICATE_NOT_YET_VALID": "the certificate is not valid yet",
    CertificateRevoked = "CERTIFICATE_REVOKED": "a revocation list names the certificate or its CA",
    CertificateNameMismatch = "CERTIFICATE_NAME_MISMATCH": "the certificate has no usable name, or the client sends another user name",
    Banned = "BANNED": "an operator has banned the user name, the client ID or the address",
    NamespaceDeleted = "NAMESPACE_DELETED": "an operator has deleted the client's namespace",
    TicketInvalid = "TICKET_INVALID": "the ticket is damaged, or belongs to other names, another scope or another cluster",
    LoginForgotten = "LOGIN_FORGOTTEN": "the nodes have no record of the client's login",
    ClientUncertain = "CLIENT_UNCERTAIN": "the names can mean several clients, and not all of them may do this",
    RequestRefused = "REQUEST_REFUSED": "the request of a broker is invalid, or its API key does not allow it",
}

impl Reason {
    /// The detail of a step contains this text if a weak hash has caused [`Self::CredentialExpired`]. The released API has one
    /// reason for both causes.
    pub const WEAK_HASH_DETAIL: &str = "its hash is too weak";

    /// In the detail of [`Self::TokenClaimMismatch`], the values follow this text. They can be personal or secret, so logs end before it.
    pub const CLAIM_VALUES_MARK: &str = ": found ";

    /// The reason that a client may see. It does not reveal whether a user exists.
    pub const fn coarse(self) -> Self {
        match self {
            Self::UnknownUser | Self::UserDisabled | Self::CredentialExpired | Self::ClientIdMismatch => {
                Self::BadUsernameOrPassword
            }
            other => other,
        }
    }

    /// Whether the limits on guesses have refused the login.
    pub const fn is_guess_limit(self) -> bool {
        matches!(self, Self::Locked | Self::RateLimited)
    }

    /// Whether this node cannot decide now. Such a login ends without a decision, because another node or a retry may allow it.
    pub const fn is_undecided(self) -> bool {
        matches!(
            self,
            Self::Overloaded | Self::NotReady | Self::Stale | Self::DeadlineExceeded
        )
    }

    /// Whether this node or a backend is the cause, and not the client.
    pub const fn is_failure(self) -> bool {
        self.is_undecided()
            || matches!(
                self,
                Self::BackendUnavailable | Self::BackendTimeout | Self::BackendBadResponse | Self::PreconditionError
            )
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
