//! Checks passwords of users that the cluster keeps.

mod settings;

use std::sync::Arc;

pub(super) use self::settings::BuiltinSettings;

pub use self::settings::{Bootstrap, bootstrap_of};
use super::backend::{BackendSettings, Context, Opened};
use super::passwords::{HashSettings, PasswordAttempt, PasswordChecker};
use crate::auth::{
    AuthenticatorKey, BoxFuture, ClientIdentity, Credentials, Health, Provider, ProviderError, Reason, Rejection,
    Timestamp, UserIdType, UserKey, UserRecord, Verdict,
};
use crate::hash::{Algorithm, StoredHash};

impl BackendSettings for BuiltinSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        Ok(Arc::new(Builtin::new(key, *self, context)))
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = self.password_hash_algorithm.warnings();
        warnings.extend(
            self.allow_legacy_hashes.then(|| {
                "`allow_legacy_hashes` accepts weak hashes: disable it once all users have logged in".to_owned()
            }),
        );
        warnings
    }

    fn is_remote(&self) -> bool {
        false
    }

    fn user_id_type(&self) -> UserIdType {
        self.user_id_type
    }

    fn password_algorithm(&self) -> Option<Algorithm> {
        Some(self.password_hash_algorithm.clone())
    }
}

/// An open authenticator.
struct Builtin {
    key: AuthenticatorKey,
    user_id_type: UserIdType,
    passwords: PasswordChecker,
    context: Context,
    opened: Timestamp,
}

impl Builtin {
    fn new(key: &AuthenticatorKey, settings: BuiltinSettings, context: &Context) -> Self {
        let hashes = HashSettings {
            password_hash_algorithm: settings.password_hash_algorithm,
            allow_legacy_hashes: settings.allow_legacy_hashes,
        };
        Self {
            key: key.clone(),
            user_id_type: settings.user_id_type,
            passwords: PasswordChecker::with_owner(hashes, Some(key.clone()), context),
            context: context.clone(),
            opened: context.clock.now(),
        }
    }

    /// The time of a denial does not show whether the user exists (see [`super::timing`]), and a client learns why a user may not log in only if the
    /// password is right.
    async fn decide(&self, credentials: &Credentials) -> Result<Verdict, ProviderError> {
        let user_id = self.user_id_type.pick(credentials.names());
        let Some(password) = credentials.password.as_ref().filter(|_| !user_id.is_empty()) else {
            return Ok(Verdict::ignore(Reason::MissingCredential));
        };
        let (password, trace) = (password.expose(), &credentials.trace);
        let attempt = PasswordAttempt::new(user_id.as_bytes(), credentials);
        let Some(user) = self.context.users.user(&self.key.chain, &self.key.id, user_id) else {
            self.passwords.dummy_verify(None, attempt).await?;
            return Ok(Verdict::ignore(Reason::UnknownUser));
        };
        let encoded = user.password.expose();
        let stored = PasswordChecker::parse(encoded)?;
        trace.note(|| format!("user found, password hash {}", stored.description(encoded)));
        let verdict = if self.passwords.verify(&stored, encoded, attempt).await? {
            self.verdict_on(&user, &stored, password)
        } else {
            Verdict::deny(Reason::BadUsernameOrPassword)
        };
        if !matches!(verdict, Verdict::Allow(_)) {
            self.passwords.dummy_verify(Some(&stored), attempt).await?;
        }
        Ok(verdict)
    }

    /// The verdict on a user with the right password.
    fn verdict_on(&self, user: &UserRecord, stored: &StoredHash, password: &[u8]) -> Verdict {
        if let Some(rejection) = self.rejection(user, stored) {
            return Verdict::Deny(rejection);
        }
        // Some old hashes ignore the end of a password. A new hash would not, and the end may be mistyped.
        let is_outdated = self.passwords.would_strengthen(stored) && stored.covers(password);
        Verdict::Allow(Box::new(ClientIdentity {
            is_superuser: user.is_superuser,
            client_attrs: user.attributes.clone(),
            expire_at: user.expires_at,
            acl: user.acl.clone(),
            rehash_revision: is_outdated.then_some(user.revision),
            ..ClientIdentity::default()
        }))
    }

    fn rejection(&self, user: &UserRecord, stored: &StoredHash) -> Option<Rejection> {
        let blocked = user.blocked(self.context.clock.now()).map(Rejection::from);
        blocked.or_else(|| self.passwords.too_weak(stored, user.password.expose()))
    }
}

impl Provider for Builtin {
    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>> {
        Box::pin(self.decide(credentials))
    }

    /// Has a weak hash replaced, because the password is known only now.
    fn on_allowed(&self, credentials: &Credentials, identity: &ClientIdentity) {
        if let (Some(revision), Some(password)) = (identity.rehash_revision, &credentials.password) {
            let user = UserKey {
                chain: self.key.chain.clone(),
                authenticator: self.key.id.clone(),
                user_id: self.user_id_type.pick(credentials.names()).to_owned(),
            };
            self.context.upgrades.offer(user, revision, password);
        }
    }

    fn health(&self) -> Health {
        Health::connected(self.opened)
    }

    /// Only hashing takes time here.
    fn timeout_reason(&self) -> Reason {
        Reason::Overloaded
    }
}

#[cfg(test)]
mod tests;
