//! The JWT authenticator: accepts tokens with a valid signature and the expected claims (RFC 7519).

mod cache;
mod claim_values;
mod claims;
mod download;
mod fetch_state;
mod fetcher;
mod fuzzing;
mod id_token;
mod identity_claims;
mod keys;
mod misses;
mod remote;
mod settings;
mod token;

use std::sync::Arc;
use std::time::Duration;

use portcullis_model::auth::{
    AuthenticatorKey, BoxFuture, Clock, Credentials, Feature, Health, NameProof, Phase, Provider, ProviderError,
    Reason, Rejection, Timestamp, Verdict,
};

pub(super) use self::cache::remove_unused_files;
pub(super) use self::claim_values::{Claims, find as find_claim, find_values};
pub(super) use self::claims::parse_time;
pub use self::fuzzing::check_token;
pub use self::fuzzing::check_token_parts;
pub(super) use self::id_token::{ExpectedIdToken, IdToken, ProviderKeys};
use self::keys::{KeySet, SignatureCheck};
use self::remote::RemoteKeys;
use self::settings::{Fallback, TokenField};
pub(super) use self::settings::{JwtSettings, follow_issuer};
use self::token::{SignedToken, TokenError};
use super::backend::{BackendSettings, Context, Opened, VersionedSetting, unavailable};
use crate::connections::discovery::is_document_url;
use crate::settings::timeouts::WaitBudget;

impl BackendSettings for JwtSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let AuthenticatorKey { chain, id } = key;
        for warning in self.warnings_with(Some(&context.secrets_dir)) {
            tracing::warn!(%chain, authenticator = %id, "{warning}");
        }
        let keys = if self.use_jwks {
            KeySource::Remote(RemoteKeys::open(key, self.key_set.clone(), context))
        } else {
            let keys = self.keys(Some(&context.secrets_dir));
            KeySource::Settings(keys.map_err(|violation| unavailable(violation.to_string()))?)
        };
        Ok(Arc::new(JwtAuthenticator {
            settings: *self,
            keys,
            opened: context.clock.now(),
            clock: Arc::clone(&context.clock),
        }))
    }

    fn warnings(&self) -> Vec<String> {
        self.warnings_with(None)
    }

    fn since(&self) -> Option<VersionedSetting> {
        if is_document_url(&self.key_set.endpoint) {
            return Some(VersionedSetting {
                name: "endpoint",
                feature: Feature::IssuerDiscovery,
            });
        }
        self.claims.identity.since()
    }

    fn is_remote(&self) -> bool {
        self.use_jwks
    }

    fn lasts_without_server(&self) -> Option<Duration> {
        Some(self.key_set.max_stale())
    }
}

enum KeySource {
    Settings(KeySet),
    Remote(RemoteKeys),
}

/// An open authenticator.
struct JwtAuthenticator {
    settings: JwtSettings,
    keys: KeySource,
    opened: Timestamp,
    clock: Arc<dyn Clock>,
}

impl JwtAuthenticator {
    #[warn(clippy::large_futures)]
    async fn decide(&self, credentials: &Credentials) -> Result<Verdict, ProviderError> {
        let text = match self.settings.from {
            TokenField::Username => Some(credentials.username.as_bytes()),
            TokenField::Password => credentials.password.as_ref().map(|password| password.expose()),
        };
        let Some(text) = text.filter(|text| !text.is_empty()) else {
            return Ok(self.settings.on_missing_jwt.verdict(Reason::MissingCredential));
        };
        let token = match SignedToken::parse(text) {
            Ok(token) => token,
            Err(TokenError::NotAToken) => return Ok(self.settings.on_missing_jwt.verdict(Reason::TokenMalformed)),
            Err(TokenError::Malformed(why)) => return Ok(malformed(why)),
        };
        let check = match &self.keys {
            KeySource::Settings(keys) => keys.check(&token),
            KeySource::Remote(keys) => {
                let _timer = credentials.trace.time(Phase::Backend);
                // The box keeps the future small for keys in the settings.
                Box::pin(keys.check(&token, WaitBudget::of(credentials))).await?
            }
        };
        Ok(match check {
            SignatureCheck::Valid => self.check_claims(&token, credentials),
            SignatureCheck::Invalid => self.settings.on_bad_signature.verdict(Reason::TokenBadSignature),
            SignatureCheck::UnknownKey => self.settings.on_bad_signature.verdict(Reason::TokenUnknownKey),
        })
    }

    /// Decides about a token with a valid signature. No other authenticator is asked.
    fn check_claims(&self, token: &SignedToken<'_>, credentials: &Credentials) -> Verdict {
        let claims = match token.claims() {
            Ok(claims) => claims,
            Err(why) => return malformed(why),
        };
        // The subject is the only user name of a bearer token, so `${username}` in `verify_claims` means that.
        let subject = claims.get("sub").and_then(|subject| subject.as_str());
        let named = match subject {
            Some(subject) if credentials.is_bearer => Some(Credentials {
                username: subject.to_owned(),
                ..credentials.clone()
            }),
            _ => None,
        };
        if self.settings.claims.identity.ignores_groups_of(&claims) {
            let note = "the claim `groups` has no effect until `groups_claim` names it";
            credentials.trace.note(|| note.to_owned());
        }
        let credentials = named.as_ref().unwrap_or(credentials);
        let discovered = match &self.keys {
            KeySource::Settings(_) => None,
            KeySource::Remote(keys) => keys.issuer(),
        };
        let settings = &self.settings.claims;
        match settings.check(&claims, credentials, discovered.as_deref(), self.clock.now()) {
            Ok(identity) => Verdict::Allow(Box::new(identity)),
            Err(rejection) => Verdict::Deny(rejection),
        }
    }
}

/// Malformed tokens are denied without asking other authenticators.
fn malformed(why: String) -> Verdict {
    Verdict::Deny(Rejection::new(Reason::TokenMalformed, why))
}

impl Fallback {
    fn verdict(self, reason: Reason) -> Verdict {
        match self {
            Self::Ignore => Verdict::ignore(reason),
            Self::Deny => Verdict::deny(reason),
        }
    }
}

impl Provider for JwtAuthenticator {
    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>> {
        Box::pin(self.decide(credentials))
    }

    fn looks_up_namespace(&self) -> bool {
        self.settings.claims.checks_namespace()
    }

    fn name_proof(&self) -> NameProof {
        self.settings.claims.name_proof()
    }

    /// An issuer can withdraw a key of its key set at any time.
    fn allows_alike_until(&self) -> Option<Timestamp> {
        let has_fixed_keys = matches!(self.keys, KeySource::Settings(_));
        (has_fixed_keys && !self.settings.claims.limits_age()).then_some(Timestamp::NEVER)
    }

    fn passes_on_alike(&self, reason: Reason) -> bool {
        reason == Reason::TokenMalformed || matches!(self.keys, KeySource::Settings(_))
    }

    fn health(&self) -> Health {
        match &self.keys {
            KeySource::Settings(_) => Health::connected(self.opened),
            KeySource::Remote(keys) => keys.health(),
        }
    }
}

#[cfg(test)]
mod tests;
