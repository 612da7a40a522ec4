//! SCRAM (RFC 5802, RFC 7677) for enhanced authentication of MQTT 5, with built-in users or those of an HTTP server.
//!
//! Unknown users get a challenge and fail at the proof, like users with a wrong password. This applies to the configured
//! mechanism. Built-in users with keys of the other one (from before a settings change) can still use theirs. Other clients of
//! that mechanism pass to the next authenticator, like clients of any other method.

mod exchange;
mod fuzzing;
mod http;
mod messages;
mod settings;
mod steps;

use std::sync::Arc;

use portcullis_hash::{Algorithm, ScramHash};
use portcullis_model::auth;
use portcullis_model::auth::{
    AuthenticatorKey, BackendUsage, BoxFuture, Credentials, Feature, Health, LookupName, LookupSource, Provider,
    ProviderError, ProviderStatus, SharedKeys, Timestamp, UserKind, UserName, UserPresence, Verdict,
};
use portcullis_model::fields::to_json;
use sha2::{Digest as _, Sha256};

pub use self::exchange::is_behind_scram_exchange;
use self::exchange::{CompletedExchanges, ScramExchange};
pub use self::fuzzing::rewrite_scram_message;
use self::http::KeyLookup;
use self::messages::ClientFirst;
use self::settings::ScramSettings;
pub(super) use self::settings::{ScramDatabaseSettings, ScramHttpSettings};
use super::backend::{BackendSettings, Context, Opened, VersionedSetting, unavailable};
use super::http::HttpRequests;
use super::resilience::BackendClient;
use crate::settings::namespaces;

impl ScramDatabaseSettings {
    fn source(&self) -> auth::UserSource {
        auth::UserSource {
            separator: namespaces::separator(&self.namespace_separator),
            kind: UserKind::Scram,
            ..Default::default()
        }
    }
}

impl BackendSettings for ScramDatabaseSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let settings = to_json(&*self).to_string();
        let users = ScramUsers::BuiltIn(self.source());
        Ok(ScramAuthenticator::new(key, self.user, &settings, users, context))
    }

    fn is_remote(&self) -> bool {
        false
    }

    fn user_source(&self) -> Option<auth::UserSource> {
        Some(self.source())
    }

    fn since(&self) -> Option<VersionedSetting> {
        if self.namespace_separator.is_empty() {
            return None;
        }
        Some(VersionedSetting {
            name: namespaces::SEPARATOR,
            feature: Feature::Fleets,
        })
    }

    fn password_algorithm(&self) -> Option<Algorithm> {
        Some(Algorithm::Scram(self.user.scram))
    }
}

impl BackendSettings for ScramHttpSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let settings = to_json(&*self).to_string();
        let Self { user, http } = *self;
        let remote = http.remote.clone();
        let timeout = http.request_timeout;
        let lookup = KeyLookup {
            requests: HttpRequests::new(http, context)?,
            algorithm: user.scram,
        };
        let client = Box::new(BackendClient::open(key, lookup, &remote, timeout, context)?);
        Ok(ScramAuthenticator::new(
            key,
            user,
            &settings,
            ScramUsers::Http(client),
            context,
        ))
    }

    fn warnings(&self) -> Vec<String> {
        self.http.warnings()
    }
}

enum ScramUsers {
    BuiltIn(auth::UserSource),
    Http(Box<BackendClient<KeyLookup>>),
}

/// A server is asked about the name that the client proves, not about the user name of the connection.
fn with_username(credentials: &Credentials, username: &str) -> Credentials {
    Credentials {
        username: username.to_owned(),
        ..credentials.clone()
    }
}

/// An open authenticator.
struct ScramAuthenticator {
    key: AuthenticatorKey,
    settings: ScramSettings,
    /// Binds exchanges to the settings. The revision would not do: nodes can have the same settings from different revisions.
    settings_digest: [u8; 32],
    users: ScramUsers,
    completed: CompletedExchanges,
    context: Context,
    opened: Timestamp,
}

impl ScramAuthenticator {
    /// `all_settings` includes defaults, so that the text is equal on all nodes.
    fn new(
        key: &AuthenticatorKey,
        settings: ScramSettings,
        all_settings: &str,
        users: ScramUsers,
        context: &Context,
    ) -> Arc<Self> {
        Arc::new(Self {
            key: key.clone(),
            settings,
            settings_digest: Sha256::digest(all_settings).into(),
            users,
            completed: CompletedExchanges::default(),
            context: context.clone(),
            opened: context.clock.now(),
        })
    }

    fn locate<'a>(&self, credentials: &'a Credentials, username: &'a str) -> UserName<'a> {
        match self.users {
            ScramUsers::BuiltIn(source) => source.locate(
                &*self.context.users,
                &self.key.chain,
                &self.key.id,
                &credentials.namespace,
                username,
            ),
            ScramUsers::Http(_) => UserName {
                namespace: "",
                user_id: username,
            },
        }
    }

    fn shared_keys(&self) -> Result<Arc<SharedKeys>, ProviderError> {
        let keys = self.context.keys.shared_keys();
        keys.ok_or_else(|| unavailable("the cluster has not created its keys yet"))
    }
}

impl Provider for ScramAuthenticator {
    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>> {
        Box::pin(self.decide(credentials))
    }

    /// The first step has no name here, because only the second step tests a password.
    fn lookup_name<'a>(&self, credentials: &'a Credentials) -> Option<LookupName<'a>> {
        if credentials.exchange.is_empty() {
            return None;
        }
        let keys = self.context.keys.shared_keys()?;
        let exchange = ScramExchange::decrypt(&credentials.exchange, &keys).ok()?;
        if exchange.authenticator != self.key.id {
            return None;
        }
        let name = self.locate(credentials, &exchange.username);
        let namespace = match &self.users {
            ScramUsers::BuiltIn(_) => name.namespace.to_owned().into(),
            ScramUsers::Http(client) => client.lookup_namespace(credentials),
        };
        Some(LookupName::new(LookupSource::Username, name.user_id.to_owned())?.in_namespace(namespace))
    }

    fn name_in_exchange(&self, credentials: &Credentials) -> Option<String> {
        if credentials.exchange.is_empty() {
            return Some(ClientFirst::parse(&credentials.auth_data).ok()?.username);
        }
        let keys = self.context.keys.shared_keys()?;
        Some(ScramExchange::decrypt(&credentials.exchange, &keys).ok()?.username)
    }

    fn presence(&self, name: &LookupName<'_>) -> UserPresence {
        match self.users {
            ScramUsers::BuiltIn(_) => name.presence_in(&*self.context.users, &self.key),
            ScramUsers::Http(_) => UserPresence::Remote,
        }
    }

    fn looks_up_namespace(&self) -> bool {
        match &self.users {
            ScramUsers::BuiltIn(_) => true,
            ScramUsers::Http(client) => client.looks_up_namespace(),
        }
    }

    fn supports(&self, auth_method: &str) -> bool {
        let hash = ScramHash::from_mechanism(auth_method);
        match self.users {
            ScramUsers::BuiltIn(_) => hash.is_some(),
            ScramUsers::Http(_) => hash == Some(self.settings.scram.hash),
        }
    }

    fn health(&self) -> Health {
        let health = match &self.users {
            ScramUsers::BuiltIn(_) => Health::connected(self.opened),
            ScramUsers::Http(client) => client.health(),
        };
        match self.shared_keys() {
            Ok(_) => health,
            Err(error) => Health {
                status: ProviderStatus::Connecting,
                error: error.detail,
                ..health
            },
        }
    }

    fn refuses_test_request(&self) -> BoxFuture<'_, bool> {
        Box::pin(async {
            match &self.users {
                ScramUsers::BuiltIn(_) => false,
                ScramUsers::Http(client) => client.refuses_test_request().await,
            }
        })
    }

    fn test(&self) -> BoxFuture<'_, Result<(), ProviderError>> {
        Box::pin(async {
            match &self.users {
                ScramUsers::BuiltIn(_) => Ok(()),
                ScramUsers::Http(client) => client.test().await,
            }
        })
    }

    fn client_key(&self, credentials: &Credentials) -> Option<u64> {
        let ScramUsers::Http(client) = &self.users else {
            return None;
        };
        let first = ClientFirst::parse(&credentials.auth_data).ok()?;
        client.client_key(&with_username(credentials, &first.username))
    }

    fn usage(&self) -> BackendUsage {
        match &self.users {
            ScramUsers::BuiltIn(_) => BackendUsage::default(),
            ScramUsers::Http(client) => client.usage(),
        }
    }

    fn purge(&self) {
        if let ScramUsers::Http(client) = &self.users {
            client.purge();
        }
    }
}

#[cfg(test)]
mod tests;
