//! Helpers of backend tests.

#![cfg(test)]

#[expect(unreachable_pub, reason = "the tests with real nodes use the same server")]
#[path = "../../cluster-tests/src/auth_server.rs"]
pub(super) mod auth_server;
#[expect(
    unreachable_pub,
    dead_code,
    reason = "the tests with real nodes use the same authority"
)]
#[path = "../../cluster-tests/src/authority.rs"]
pub(super) mod authority;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use portcullis_hash::{Hasher, Settings};
use portcullis_model::auth::{
    AuthenticatorKey, AuthenticatorRecord, Credentials, KeyRing, OnFailure, Provider, ProviderError, Rehasher, Secret,
    SharedKeys, TestClock, Timestamp, UserDirectory, UserKey, UserRecord, Verdict,
};
use serde_json::Value;

use super::Context;

/// A cluster without users and keys.
pub(crate) struct EmptyCluster;

impl UserDirectory for EmptyCluster {
    fn user(&self, _chain: &str, _authenticator: &str, _user_id: &str) -> Option<Arc<UserRecord>> {
        None
    }
}

impl KeyRing for EmptyCluster {
    fn shared_keys(&self) -> Option<Arc<SharedKeys>> {
        None
    }
}

impl Rehasher for EmptyCluster {
    fn offer(&self, _user: UserKey, _revision: u64, _password: &Secret) {}
}

/// The context of a node that keeps secrets and other files in this folder.
pub(super) fn context(clock: &Arc<TestClock>, dir: &Path) -> Context {
    Context {
        users: Arc::new(EmptyCluster),
        hasher: Hasher::new(&Settings {
            threads: 1,
            queue: 8,
            queue_timeout_ms: 5000,
            ..Settings::default()
        }),
        credential_cache: Arc::new(super::CredentialCache::new(
            &Settings::default(),
            Arc::new(EmptyCluster),
            clock.clone(),
        )),
        clock: clock.clone(),
        keys: Arc::new(EmptyCluster),
        upgrades: Arc::new(EmptyCluster),
        cache_dir: dir.to_owned(),
        secrets_dir: dir.into(),
        is_trial: false,
        secret_hosts: Arc::default(),
    }
}

/// A stored authenticator with these settings.
pub(super) fn record(mechanism: &str, backend: &str, settings: &Value) -> AuthenticatorRecord {
    AuthenticatorRecord {
        key: key(),
        mechanism: mechanism.to_owned(),
        backend: backend.to_owned(),
        enabled: true,
        settings: settings.to_string(),
        precondition: String::new(),
        on_failure: OnFailure::Deny,
        timeout: Duration::ZERO,
        revision: 1,
        updated_at: Timestamp(0),
        updated_by: String::new(),
    }
}

/// The authenticator under test.
pub(super) fn key() -> AuthenticatorKey {
    AuthenticatorKey {
        chain: "global".to_owned(),
        id: "tested".to_owned(),
    }
}

/// The decision of a provider: a word and a reason.
pub(super) async fn says(provider: &dyn Provider, credentials: &Credentials) -> String {
    in_words(&provider.authenticate(credentials).await)
}

pub(super) fn in_words(answer: &Result<Verdict, ProviderError>) -> String {
    match answer {
        Ok(Verdict::Allow(_)) => "allow".to_owned(),
        Ok(Verdict::Ignore(finding)) => format!("ignore {}", finding.reason),
        Ok(Verdict::Deny(denial)) => format!("deny {}", denial.reason),
        Ok(Verdict::Continue(_)) => "continue".to_owned(),
        Err(error) => format!("fail {}", error.reason),
    }
}
