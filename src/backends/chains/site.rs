//! Keeps the authenticators of a site from allowing more than those of its centre, which has users and secrets that the site lacks.

pub(crate) mod limits;

use std::sync::Arc;

use portcullis_model::auth::{
    AuthenticatorKey, AuthenticatorRecord, BoxFuture, Credentials, Health, Provider, ProviderError, ProviderStatus,
    Reason, Rejection, SourceReply, SourceRequest, Timestamp, UserDirectory, Verdict,
};

use crate::backend::unavailable;

const OUTSIDE: &str = "the name has no user at this site, and can be that of a user outside its scope";
const WITHHELD: &str =
    "this site does not get its secrets: name it in `--secrets-of` of `portcullis site update` at the centre";

/// The users of one authenticator.
pub(crate) struct ScopeGuard {
    pub(crate) key: AuthenticatorKey,
    pub(crate) users: Arc<dyn UserDirectory>,
}

impl ScopeGuard {
    /// Ends a login that has found no user, if the centre can have one. That user could be disabled, or have another password.
    pub(crate) fn restrict(&self, verdict: Verdict, credentials: &Credentials) -> Verdict {
        let has_found_no_user = match &verdict {
            Verdict::Allow(identity) => identity.user.is_none(),
            Verdict::Ignore(rejection) if rejection.reason == Reason::CertificateUntrusted => {
                self.users.lacks_pins(&self.key.chain, &self.key.id)
            }
            Verdict::Ignore(rejection) => has_looked_up_name(rejection.reason, credentials),
            Verdict::Deny(_) | Verdict::Continue(_) => false,
        };
        if !has_found_no_user || !self.users.lacks_users(&self.key.chain, &self.key.id) {
            return verdict;
        }
        Verdict::Deny(Rejection::new(Reason::UnknownUser, OUTSIDE))
    }
}

fn has_looked_up_name(reason: Reason, credentials: &Credentials) -> bool {
    match reason {
        Reason::MissingCredential => false,
        // SCRAM passes a first message on if the name has no keys of its method.
        Reason::MethodMismatch => !credentials.auth_method.is_empty() && credentials.exchange.is_empty(),
        _ => true,
    }
}

/// An authenticator or a rule source without its settings. It fails for each client that it would be asked about.
pub(crate) struct Withheld {
    is_scram: bool,
    since: Timestamp,
}

impl Withheld {
    pub(crate) fn new(record: &AuthenticatorRecord, since: Timestamp) -> Self {
        Self {
            is_scram: record.mechanism == "scram",
            since,
        }
    }
}

impl Provider for Withheld {
    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>> {
        Box::pin(async {
            if self.is_scram && credentials.auth_method.is_empty() {
                return Ok(Verdict::ignore(Reason::MethodMismatch));
            }
            Err(unavailable(WITHHELD))
        })
    }

    fn ask_for_rules(&self, _request: SourceRequest) -> BoxFuture<'_, Result<SourceReply, ProviderError>> {
        Box::pin(async { Err(unavailable(WITHHELD)) })
    }

    fn supports(&self, _auth_method: &str) -> bool {
        self.is_scram
    }

    fn health(&self) -> Health {
        Health::new(ProviderStatus::Disconnected, WITHHELD.to_owned(), self.since)
    }
}
