//! Checks passwords against stored hashes, of the built-in database and of other systems.

use std::sync::Arc;

use portcullis_hash::{Algorithm, Digest, HashError, Hasher, Lane, PasswordCheck, SaltedDigest, StoredHash};
use portcullis_model::auth::{
    AuthenticatorKey, Credentials, Deadline, GuessStanding, LoginTrace, Phase, ProviderError, Reason, Rejection,
};
use portcullis_model::fields::{KEEPS_SECRETS, marked};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::credential_cache::{CheckedUser, CredentialCache, PendingCheck};
use super::timing::DummyHashes;
use crate::backend::Context;

/// How the password hashes of another system are read.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(
    transform = marked(KEEPS_SECRETS, &["password_hash_algorithm", "allow_legacy_hashes", "hash_prefixes"]),
)]
pub(crate) struct HashSettings {
    /// # Password hash
    /// Used when a stored hash does not name its algorithm.
    pub(crate) password_hash_algorithm: Algorithm,
    /// # Legacy hashes
    /// Accepts hashes that are too weak for new passwords.
    pub(crate) allow_legacy_hashes: bool,
    /// # Hash prefixes
    /// Optional. Only a user whose stored hash begins with one of these can log in.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) hash_prefixes: Vec<String>,
}

impl Default for HashSettings {
    /// EMQX's default.
    fn default() -> Self {
        Self {
            password_hash_algorithm: Algorithm::Digest(SaltedDigest::default()),
            allow_legacy_hashes: false,
            hash_prefixes: Vec::new(),
        }
    }
}

impl HashSettings {
    /// Whether the text of a stored hash has a form that the operator accepts.
    pub(crate) fn accepts(&self, hash: &str) -> bool {
        self.hash_prefixes.is_empty() || self.hash_prefixes.iter().any(|prefix| hash.starts_with(prefix))
    }

    /// Why a user with this hash may not log in. A hash by the algorithm that the operator has chosen is never too weak.
    pub(crate) fn refused_weakness(&self, stored: &StoredHash, encoded: &str) -> Option<&'static str> {
        if self.allow_legacy_hashes || stored.is_made_by(&self.password_hash_algorithm) {
            return None;
        }
        portcullis_hash::weakness(encoded)
    }

    /// What is allowed but unwise about the hashes of another system.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let Algorithm::Digest(SaltedDigest { digest, .. }) = &self.password_hash_algorithm else {
            return Vec::new();
        };
        if !matches!(digest, Digest::Plain | Digest::Md5 | Digest::Sha) {
            return Vec::new();
        }
        let name = digest.name();
        vec![format!(
            "`password_hash_algorithm` is {name}: anyone who reads the table knows the passwords"
        )]
    }
}

/// The password that a client has sent.
#[derive(Clone, Copy)]
pub(crate) struct PasswordAttempt<'a> {
    /// Identifies the user within its authenticator, even if it does not exist.
    pub(crate) user: &'a [u8],
    pub(crate) password: &'a [u8],
    pub(crate) trace: &'a LoginTrace,
    pub(crate) deadline: &'a Deadline,
    pub(crate) standing: &'a GuessStanding,
}

impl<'a> PasswordAttempt<'a> {
    pub(crate) fn new(user: &'a [u8], credentials: &'a Credentials) -> Self {
        Self {
            user,
            password: credentials.password.as_ref().map_or(b"", |password| password.expose()),
            trace: &credentials.trace,
            deadline: &credentials.deadline,
            standing: &credentials.standing,
        }
    }

    const fn lane(&self) -> Lane {
        // Only operators ask for explanations.
        if self.standing.is_known || self.trace.is_recording() {
            Lane::Known
        } else {
            Lane::Unknown(self.standing.name)
        }
    }
}

/// Computes the hashes of one authenticator, unless the credential cache knows the result.
#[derive(Clone)]
pub(crate) struct CachingHasher {
    /// Keeps the dummy hashes of different authenticators apart in the cache.
    id: uuid::Uuid,
    cache: Arc<CredentialCache>,
    hasher: Hasher,
}

impl CachingHasher {
    pub(crate) fn new(context: &Context) -> Self {
        Self {
            id: uuid::Uuid::new_v4(),
            cache: Arc::clone(&context.credential_cache),
            hasher: context.hasher.clone(),
        }
    }

    /// `encoded` is the hash as text.
    pub(crate) async fn check(
        &self,
        stored: &StoredHash,
        encoded: &str,
        attempt: PasswordAttempt<'_>,
    ) -> Result<bool, ProviderError> {
        attempt.standing.mark_compared();
        let is_explanation = attempt.trace.is_recording();
        if !is_explanation && let Some(checked) = Hasher::verify_at_once(stored, attempt.password) {
            return checked.map_err(provider_error);
        }
        if self.cache.is_verified(encoded, attempt.password) && !is_explanation {
            return Ok(true);
        }
        // The box keeps the future of a login small.
        let checked = Box::pin(self.compute(stored, encoded, attempt)).await;
        checked.map_err(provider_error)
    }

    async fn compute(
        &self,
        stored: &StoredHash,
        encoded: &str,
        attempt: PasswordAttempt<'_>,
    ) -> Result<bool, HashError> {
        let PasswordAttempt {
            user, password, trace, ..
        } = attempt;
        let deadline = attempt.deadline.of_work().map(Instant::from_std);
        let hash = |pending: Option<PendingCheck>| async move {
            let report = move |is_correct: bool| {
                if let Some(pending) = pending {
                    pending.complete(is_correct);
                }
            };
            let hashing = trace.time(Phase::Hashing);
            let PasswordCheck { is_correct, waited } = self
                .hasher
                .verify_and_report(attempt.lane(), stored, password, deadline, report)
                .await?;
            hashing.end_with_queue(waited);
            Ok::<_, HashError>(is_correct)
        };
        // An explanation changes nothing, and shows what the hash costs.
        if trace.is_recording() {
            return hash(None).await;
        }
        let user = CheckedUser {
            authenticator: self.id.as_bytes(),
            name: user,
        };
        self.cache.check(user, encoded, password, deadline, hash).await
    }
}

/// Checks the passwords of one authenticator.
pub(crate) struct PasswordChecker {
    settings: HashSettings,
    hasher: CachingHasher,
    dummies: Arc<DummyHashes>,
    /// Only the passwords of built-in users may be saved: the disk has their hashes already, but not those of a backend.
    has_own_users: bool,
}

impl PasswordChecker {
    /// Creates a checker for the users of another system.
    pub(crate) fn new(settings: HashSettings, context: &Context) -> Self {
        Self::with_owner(settings, None, context)
    }

    /// `owner` is the authenticator, if the cluster stores its users.
    pub(crate) fn with_owner(settings: HashSettings, owner: Option<AuthenticatorKey>, context: &Context) -> Self {
        let hasher = CachingHasher::new(context);
        let has_own_users = owner.is_some();
        let dummies = DummyHashes::new(&settings.password_hash_algorithm, owner, hasher.clone(), context);
        Self {
            settings,
            hasher,
            dummies: Arc::new(dummies),
            has_own_users,
        }
    }

    /// The algorithm of the settings.
    pub(crate) const fn algorithm(&self) -> &Algorithm {
        &self.settings.password_hash_algorithm
    }

    /// Reads a stored hash.
    pub(crate) fn parse(encoded: &str) -> Result<StoredHash, ProviderError> {
        StoredHash::parse(encoded).map_err(provider_error)
    }

    /// Whether a stored hash is that of the password. `encoded` is the hash as text.
    pub(crate) async fn verify(
        &self,
        stored: &StoredHash,
        encoded: &str,
        attempt: PasswordAttempt<'_>,
    ) -> Result<bool, ProviderError> {
        let is_correct = self.hasher.check(stored, encoded, attempt).await?;
        if is_correct && self.has_own_users && !stored.is_cheap() && !attempt.trace.is_recording() {
            self.hasher.cache.save(encoded, attempt.password);
        }
        self.dummies.note(attempt.user, stored);
        Ok(is_correct)
    }

    /// Must be called if this authenticator does not allow the login. `stored` is the hash that `verify` has checked, if the user has one.
    /// If the chain denies the login too, it then costs as much as any other (see [`super::timing`]).
    pub(crate) async fn dummy_verify(
        &self,
        stored: Option<&StoredHash>,
        attempt: PasswordAttempt<'_>,
    ) -> Result<(), ProviderError> {
        self.dummies.request(stored, attempt).await
    }

    /// Whether a new hash of the same password would be stronger.
    pub(crate) fn would_strengthen(&self, stored: &StoredHash) -> bool {
        stored.is_weaker_than(&self.settings.password_hash_algorithm)
    }

    /// Rejects a login with the right password if the stored hash is too weak. Clients cannot tell this from a wrong password.
    pub(crate) fn too_weak(&self, stored: &StoredHash, encoded: &str) -> Option<Rejection> {
        let weakness = self.settings.refused_weakness(stored, encoded)?;
        let detail = format!(
            "the password is right, but {} ({weakness}): set the password again, or enable \
             `allow_legacy_hashes` of the authenticator",
            Reason::WEAK_HASH_DETAIL
        );
        Some(Rejection::new(Reason::CredentialExpired, detail))
    }
}

fn provider_error(error: HashError) -> ProviderError {
    let reason = match error {
        HashError::Overloaded | HashError::TimedOut => Reason::Overloaded,
        HashError::Unusable(_) => Reason::BackendBadResponse,
        HashError::TooLarge { .. }
        | HashError::TooLong { .. }
        | HashError::Prohibited(_)
        | HashError::NoRandomness(_)
        | HashError::Stopped => Reason::BackendUnavailable,
    };
    ProviderError::new(reason, error.to_string())
}
