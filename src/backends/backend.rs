//! What a kind of authenticator consists of: settings, from which it is opened.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use portcullis_hash::{Algorithm, Hasher};
use portcullis_model::auth::{
    AuthenticatorKey, Clock, Feature, KeyRing, Provider, ProviderError, RULES_MECHANISM, Reason, Rehasher,
    UserDirectory, UserSource,
};
use portcullis_model::fields;
use portcullis_model::fields::{Fields, Violation};
use serde_json::Value;

use crate::SecretFolder;
use crate::connections::egress::SecretHosts;
use crate::passwords::credential_cache::CredentialCache;
use crate::sources::{with_cache_by_default, without_login_settings};

/// An open authenticator, or why it cannot be opened.
pub(super) type Opened = Result<Arc<dyn Provider>, ProviderError>;

/// The settings of one kind of authenticator.
pub(super) trait BackendSettings {
    /// Opens an authenticator. Must be called within a runtime, but may block.
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened;

    /// Makes the slow checks of settings that an operator has just entered. Stored settings get them only in `open`.
    fn verify(&self) -> Result<(), Violation> {
        Ok(())
    }

    /// Describes the settings that are allowed but unwise.
    fn warnings(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether logins depend on a server beyond the cluster.
    fn is_remote(&self) -> bool {
        true
    }

    /// How long it still decides for every client while its server cannot be reached.
    fn lasts_without_server(&self) -> Option<Duration> {
        None
    }

    /// How the authenticator finds the user of a client, if it has users of its own.
    fn user_source(&self) -> Option<UserSource> {
        None
    }

    /// Whether no client can log in with a client ID of its choice.
    fn ties_client_ids(&self) -> bool {
        false
    }

    /// The newest setting in use that older nodes would not obey, and the cluster version that it needs.
    fn since(&self) -> Option<VersionedSetting> {
        None
    }

    /// The algorithm that hashes new passwords, if the authenticator has users of its own.
    fn password_algorithm(&self) -> Option<Algorithm> {
        None
    }
}

/// A setting that may be used only from a certain cluster version on.
#[derive(Clone, Copy)]
pub(super) struct VersionedSetting {
    pub(super) name: &'static str,
    pub(super) feature: Feature,
}

/// A type of authenticator: an entry of the registry in [`super::catalog`].
pub(super) struct BackendType {
    pub(super) mechanism: &'static str,
    pub(super) backend: &'static str,
    /// Whether clients without a password, and those that use enhanced authentication, skip the authenticator.
    pub(super) needs_password: bool,
    pub(super) schema: fn() -> &'static Value,
    pub(super) check: CheckSettings,
    pub(super) read: ReadSettings,
}

/// Reads the settings of a backend. Returns all violations.
type ReadSettings = fn(&Value) -> Result<Box<dyn BackendSettings>, Vec<Violation>>;

/// Reads the settings of a backend, and also returns them as JSON with all defaults.
type CheckSettings = fn(&Value) -> Result<(Box<dyn BackendSettings>, Value), Vec<Violation>>;

impl BackendType {
    pub(super) const fn new<T: Fields + BackendSettings>(mechanism: &'static str, backend: &'static str) -> Self {
        Self {
            mechanism,
            backend,
            needs_password: false,
            schema: fields::schema::<T>,
            check: |given| {
                let settings = read::<T>(given)?;
                let json = fields::to_json(&settings);
                Ok((Box::new(settings), json))
            },
            read: |given| Ok(Box::new(read::<T>(given)?)),
        }
    }

    /// A rule source that contains the settings of an authenticator.
    pub(super) const fn source<T: Fields + BackendSettings>(backend: &'static str) -> Self {
        Self {
            check: |given| {
                let settings = read::<T>(&with_cache_by_default(given)?)?;
                let mut json = fields::to_json(&settings);
                without_login_settings(&mut json);
                Ok((Box::new(settings), json))
            },
            ..Self::new::<T>(RULES_MECHANISM, backend)
        }
    }

    pub(super) const fn with_password(mut self) -> Self {
        self.needs_password = true;
        self
    }
}

fn read<T: Fields>(given: &Value) -> Result<T, Vec<Violation>> {
    let within_settings = |violation: Violation| violation.within("settings");
    fields::read(given).map_err(|violations| violations.into_iter().map(within_settings).collect())
}

pub(super) fn unavailable(why: impl Into<String>) -> ProviderError {
    ProviderError::new(Reason::BackendUnavailable, why)
}

/// What authenticators use of the node.
#[derive(Clone)]
pub struct Context {
    /// Users of the built-in database.
    pub users: Arc<dyn UserDirectory>,
    pub hasher: Hasher,
    pub credential_cache: Arc<CredentialCache>,
    pub clock: Arc<dyn Clock>,
    /// Keys that all nodes share.
    pub keys: Arc<dyn KeyRing>,
    /// Replaces weak password hashes after a login.
    pub upgrades: Arc<dyn Rehasher>,
    /// Folder for data that backends keep over a restart.
    pub cache_dir: PathBuf,
    /// Folder with the secrets that settings name as `file:NAME`.
    pub secrets_dir: SecretFolder,
    pub secret_hosts: Arc<SecretHosts>,
    /// The authenticator tries new credentials beside the running one. Until they have worked, its failures are no outage to log.
    pub is_trial: bool,
}
