//! Checks passwords of users that the cluster keeps.
#![warn(clippy::large_futures)]

mod settings;

use std::sync::Arc;

use portcullis_hash::{Algorithm, StoredHash, is_generated};
use portcullis_model::auth::{
    AuthenticatorKey, BoxFuture, ClientIdentity, Credentials, Feature, Health, LastLogin, LookupName, LookupSource,
    NameKind, PasswordRecord, Provider, ProviderError, Reason, Rejection, Timestamp, UserKind, UserName, UserOwner,
    UserPresence, UserRecord, UserSource, Verdict,
};

pub(super) use self::settings::BuiltinSettings;
pub use self::settings::{Bootstrap, bootstrap_of};
use super::backend::{BackendSettings, Context, Opened, VersionedSetting};
use crate::passwords::check::{HashSettings, PasswordAttempt, PasswordChecker};
use crate::settings::client_id::wrong_client_id;
use crate::settings::namespaces;

impl BackendSettings for BuiltinSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        Ok(Arc::new(Builtin::new(key, *self, context)))
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = self.password_hash_algorithm.warnings();
        if self.allow_legacy_hashes {
            let warning = "`allow_legacy_hashes` accepts weak hashes: disable it once all users have logged in";
            warnings.push(warning.to_owned());
        }
        warnings
    }

    fn is_remote(&self) -> bool {
        false
    }

    fn user_source(&self) -> Option<UserSource> {
        Some(self.source())
    }

    fn ties_client_ids(&self) -> bool {
        self.client_id_is_username || self.user_id_type == NameKind::ClientId
    }

    fn since(&self) -> Option<VersionedSetting> {
        if self.client_id_is_username {
            return Some(VersionedSetting {
                name: "client_id_is_username",
                feature: Feature::ClientIds,
            });
        }
        if self.namespace_separator.is_empty() {
            return None;
        }
        Some(VersionedSetting {
            name: namespaces::SEPARATOR,
            feature: Feature::ClientIds,
        })
    }

    fn password_algorithm(&self) -> Option<Algorithm> {
        Some(self.password_hash_algorithm.clone())
    }
}

impl BuiltinSettings {
    fn source(&self) -> UserSource {
        UserSource {
            id_type: self.user_id_type,
            separator: namespaces::separator(&self.namespace_separator),
            kind: UserKind::Password,
            is_optional: false,
            client_id_is_username: self.client_id_is_username,
        }
    }
}

/// An open authenticator.
struct Builtin {
    key: AuthenticatorKey,
    source: UserSource,
    passwords: PasswordChecker,
    context: Context,
    opened: Timestamp,
}

/// A password hash of a user.
struct CheckedHash<'u> {
    stored: StoredHash,
    encoded: &'u str,
    is_old: bool,
}

impl<'u> CheckedHash<'u> {
    /// The hash of the password before a rotation.
    fn old(record: &'u PasswordRecord) -> Result<Self, ProviderError> {
        Ok(Self {
            is_old: true,
            ..Self::current(record)?
        })
    }

    fn current(record: &'u PasswordRecord) -> Result<Self, ProviderError> {
        Ok(Self {
            stored: PasswordChecker::parse(record.expose())?,
            encoded: record.expose(),
            is_old: false,
        })
    }
}

impl Builtin {
    fn new(key: &AuthenticatorKey, settings: BuiltinSettings, context: &Context) -> Self {
        let source = settings.source();
        let hashes = HashSettings {
            password_hash_algorithm: settings.password_hash_algorithm,
            allow_legacy_hashes: settings.allow_legacy_hashes,
            ..HashSettings::default()
        };
        Self {
            key: key.clone(),
            source,
            passwords: PasswordChecker::with_owner(hashes, Some(key.clone()), context),
            context: context.clone(),
            opened: context.clock.now(),
        }
    }

    fn locate<'a>(&self, credentials: &'a Credentials) -> UserName<'a> {
        let name = self.source.id_type.pick(credentials.names());
        self.source.locate(
            &*self.context.users,
            &self.key.chain,
            &self.key.id,
            &credentials.namespace,
            name,
        )
    }

    /// The time of a denial does not show whether the user exists (see [`crate::passwords::timing`]), and a client learns why a user may not log in only if the
    /// password is right.
    async fn decide(&self, credentials: &Credentials) -> Result<Verdict, ProviderError> {
        let name = self.locate(credentials);
        let sent_name = self.source.id_type.pick(credentials.names());
        let password = match &credentials.password {
            // Most brokers cannot tell an empty password from none, and all callers must get one answer.
            Some(password) if !sent_name.is_empty() && !password.expose().is_empty() => password.expose(),
            _ => return Ok(Verdict::ignore(Reason::MissingCredential)),
        };

        let trace = &credentials.trace;
        let now = self.context.clock.now();
        let attempt = PasswordAttempt::new(sent_name.as_bytes(), credentials);
        if !name.namespace.is_empty() {
            trace.note(|| format!("looked up in the namespace `{}`", name.namespace));
        }
        let Some(user) = name.find(&*self.context.users, &self.key.chain, &self.key.id) else {
            self.passwords.dummy_verify(None, attempt).await?;
            return Ok(Verdict::ignore(Reason::UnknownUser));
        };

        let mut checked = CheckedHash::current(&user.password)?;
        trace.note(|| {
            format!(
                "user found, password hash {}",
                checked.stored.description(checked.encoded)
            )
        });
        let is_correct = match user.old_password_at(now) {
            None => self.passwords.verify(&checked.stored, checked.encoded, attempt).await?,
            // The check is boxed, so that the future of other logins stays small.
            Some(old) => Box::pin(self.verify_either(&mut checked, old, attempt)).await?,
        };
        let rejection = if is_correct {
            self.rejection(&user, &checked, credentials, now)
        } else {
            Some(Reason::BadUsernameOrPassword.into())
        };
        if let Some(rejection) = rejection {
            self.passwords.dummy_verify(Some(&checked.stored), attempt).await?;
            return Ok(Verdict::Deny(rejection));
        }

        // Some old hashes ignore the end of a password. A new hash would not, and the end may be mistyped.
        let is_outdated = !checked.is_old
            && !is_generated(checked.encoded)
            && self.passwords.would_strengthen(&checked.stored)
            && checked.stored.covers(password)
            && !self.context.users.is_copied(&self.key.chain);
        Ok(Verdict::Allow(Box::new(ClientIdentity {
            rehash_revision: is_outdated.then_some(user.revision),
            ..ClientIdentity::of_user(name, &user, LastLogin::at(now, checked.is_old))
        })))
    }

    /// Checks both passwords of an overlap. `checked` becomes the hash that matches, or else the slower one.
    async fn verify_either<'u>(
        &self,
        checked: &mut CheckedHash<'u>,
        old: &'u PasswordRecord,
        attempt: PasswordAttempt<'_>,
    ) -> Result<bool, ProviderError> {
        let mut other = CheckedHash::old(old)?;
        // The quicker check comes first. Otherwise each login with the old password would cost a slow hash of the new one.
        let cache = &self.context.credential_cache;
        if other.stored.is_cheap() || cache.is_verified(other.encoded, attempt.password) {
            std::mem::swap(checked, &mut other);
        }
        let mut is_correct = self.passwords.verify(&checked.stored, checked.encoded, attempt).await?;
        if !is_correct {
            is_correct = self.passwords.verify(&other.stored, other.encoded, attempt).await?;
            if is_correct || checked.stored.is_cheap() {
                *checked = other;
            }
        }
        if is_correct && checked.is_old {
            attempt
                .trace
                .note(|| "the password is the old one of a rotation".to_owned());
        }
        Ok(is_correct)
    }

    fn rejection(
        &self,
        user: &UserRecord,
        checked: &CheckedHash<'_>,
        credentials: &Credentials,
        now: Timestamp,
    ) -> Option<Rejection> {
        if let Some(reason) = user.blocked(now) {
            return Some(reason.into());
        }
        if let Some(rejection) = self.passwords.too_weak(&checked.stored, checked.encoded) {
            return Some(rejection);
        }
        let client_id = self.source.required_client_id(&user.client_id, &credentials.username);
        let why = wrong_client_id(client_id, &credentials.client_id)?;
        Some(Rejection::new(Reason::ClientIdMismatch, why))
    }
}

impl Provider for Builtin {
    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>> {
        Box::pin(self.decide(credentials))
    }

    fn looks_up_namespace(&self) -> bool {
        true
    }

    fn allows_alike_until(&self) -> Option<Timestamp> {
        Some(Timestamp::NEVER)
    }

    fn passes_on_alike(&self, reason: Reason) -> bool {
        reason == Reason::UnknownUser
    }

    fn lookup_name<'a>(&self, credentials: &'a Credentials) -> Option<LookupName<'a>> {
        let kind = match self.source.id_type {
            NameKind::Username => LookupSource::Username,
            NameKind::ClientId => LookupSource::ClientId,
        };
        let name = self.locate(credentials);
        Some(LookupName::new(kind, name.user_id)?.in_namespace(name.namespace))
    }

    fn presence(&self, name: &LookupName<'_>) -> UserPresence {
        name.presence_in(&*self.context.users, &self.key)
    }

    /// Offers a weak hash for replacement, because the password is known only now.
    fn on_allowed(&self, credentials: &Credentials, identity: &ClientIdentity) {
        if let Some(revision) = identity.rehash_revision
            && let Some(password) = &credentials.password
            && let Some(user) = &identity.user
        {
            let user = UserOwner::new(&self.key, &user.namespace).user(&user.user_id);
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
