//! SCRAM (RFC 5802, RFC 7677) for enhanced authentication of MQTT 5, with built-in users or those of an HTTP server.
//!
//! Unknown users get a challenge and fail at the proof, like users with a wrong password. This applies to the configured
//! mechanism. Built-in users with keys of the other one (from before a settings change) can still use theirs. Other clients of
//! that mechanism pass to the next authenticator, like clients of any other method.

mod exchange;
#[cfg(fuzzing)]
#[path = "scram/tests/fuzzing.rs"]
mod fuzzing;
mod http;
mod messages;
mod settings;

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use portcullis_hash::{Algorithm, Scram, ScramHash, ScramRecord, saslprep};
use portcullis_model::auth;
use portcullis_model::auth::{
    AuthenticatorKey, BackendUsage, BoxFuture, Challenge, ClientIdentity, Credentials, Health, LastLogin, LookupName,
    LookupSource, PasswordRecord, Provider, ProviderError, ProviderStatus, Reason, Rejection, SharedKeys, Timestamp,
    UserKind, UserName, UserPresence, Verdict,
};
use portcullis_model::fields::to_json;
use sha2::{Digest as _, Sha256};

use self::exchange::{ChallengedUser, CompletedExchanges, ScramExchange, ScramUser};
#[cfg(fuzzing)]
pub use self::fuzzing::rewrite_scram_message;
use self::http::KeyLookup;
use self::messages::{ClientFinal, ClientFirst, ScramError, server_final, server_first};
use self::settings::ScramSettings;
pub(super) use self::settings::{ScramDatabaseSettings, ScramHttpSettings};
use super::backend::{BackendSettings, Context, Opened, VersionedSetting, unavailable};
use super::client_id::wrong_client_id;
use super::http::HttpRequests;
use super::namespaces;
use super::resilience::BackendClient;

/// Random bytes of the server in a nonce.
const NONCE_BYTES: usize = 18;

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
            version: 2,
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

    async fn decide(&self, credentials: &Credentials) -> Result<Verdict, ProviderError> {
        let hash =
            ScramHash::from_mechanism(&credentials.auth_method).filter(|_| self.supports(&credentials.auth_method));
        let Some(hash) = hash else {
            return Ok(Verdict::ignore(Reason::MethodMismatch));
        };
        let algorithm = Scram {
            hash,
            ..self.settings.scram
        };
        let result = if credentials.exchange.is_empty() {
            self.challenge(credentials, algorithm).await
        } else {
            self.check_proof(credentials, algorithm).await
        };
        result.or_else(ScramError::into_verdict)
    }

    /// The first step.
    async fn challenge(&self, credentials: &Credentials, algorithm: Scram) -> Result<Verdict, ScramError> {
        if credentials.auth_data.is_empty() {
            return Ok(Verdict::ignore(Reason::MissingCredential));
        }
        let client_first = ClientFirst::parse(&credentials.auth_data)?;
        let shared_keys = self.shared_keys()?;
        let username = client_first.username;
        let user = match &self.users {
            ScramUsers::BuiltIn(_) => {
                let user = self.built_in_user(credentials, &username);
                user.map(|(user, revision)| (user, ChallengedUser::BuiltIn { revision }))
            }
            ScramUsers::Http(client) => {
                let proven = with_username(credentials, &username);
                if let Some(missing) = client.missing_value(&proven) {
                    let why = format!("the client has no `{}`", missing.name());
                    return Ok(Verdict::Ignore(Rejection::new(Reason::MissingCredential, why)));
                }
                let user = Option::clone(&client.look_up(&proven).await?.output);
                user.map(|user| (user.clone(), ChallengedUser::Fetched(Box::new(user))))
            }
        };
        let keys = user.and_then(|(user, challenged)| Some((user.keys(algorithm.hash)?, challenged)));
        if keys.is_none() && algorithm.hash != self.settings.scram.hash {
            return Ok(Verdict::ignore(Reason::MethodMismatch));
        }
        // Always computed, so that the response time does not reveal whether the user exists.
        let decoy = algorithm.decoy(shared_keys.decoy.expose(), &username);
        let (record, user) = keys.unwrap_or((decoy, ChallengedUser::Unknown));

        let mut random = [0; NONCE_BYTES + 16];
        getrandom::fill(&mut random).map_err(|error| unavailable(format!("no random bytes: {error}")))?;
        let (nonce, id) = random.split_at(NONCE_BYTES);
        let nonce = client_first.nonce + &STANDARD.encode(nonce);
        let server_first = server_first(&nonce, record.salt(), record.parameters().iterations);
        let exchange = ScramExchange {
            id: id.try_into().unwrap_or_default(),
            started_at: self.context.clock.now(),
            chain: self.key.chain.clone(),
            authenticator: self.key.id.clone(),
            settings: self.settings_digest,
            mechanism: credentials.auth_method.clone(),
            listener: credentials.listener.clone(),
            username,
            user,
            gs2_header: client_first.gs2_header,
            nonce,
            client_first_bare: client_first.bare,
            server_first: server_first.clone(),
        };
        let exchange = exchange.seal_within_limit(&shared_keys);
        Ok(Verdict::Continue(Challenge {
            auth_data: server_first.into_bytes(),
            exchange: exchange.ok_or_else(|| unavailable("the exchange cannot be encrypted"))?,
        }))
    }

    /// The second step. The exchange cannot be used again.
    async fn check_proof(&self, credentials: &Credentials, algorithm: Scram) -> Result<Verdict, ScramError> {
        let shared_keys = self.shared_keys()?;
        let exchange = ScramExchange::open(&credentials.exchange, &shared_keys, self.context.clock.now())?;
        if exchange.chain == self.key.chain && exchange.authenticator != self.key.id {
            let why = "another authenticator began the exchange";
            return Ok(Verdict::Ignore(Rejection::new(Reason::MethodMismatch, why)));
        }
        if exchange.chain != self.key.chain || exchange.listener != credentials.listener {
            return Err(ScramError::bad_state("the exchange began on another listener or chain"));
        }
        if exchange.settings != self.settings_digest {
            let why = "the authenticator's settings have changed since the exchange began";
            return Err(ScramError::bad_state(why));
        }
        if exchange.mechanism != credentials.auth_method {
            return Err(ScramError::bad_state("the exchange began with another mechanism"));
        }
        self.completed.add(exchange.id, self.context.clock.instant())?;

        let client_final = ClientFinal::parse(&credentials.auth_data)?;
        if client_final.channel_binding != exchange.gs2_header.as_bytes() {
            let why = "`c=` is not the GS2 header of the first message";
            return Err(ScramError::invalid("channel-bindings-dont-match", why));
        }
        if client_final.nonce != exchange.nonce {
            return Err(ScramError::bad_state("the nonce is not the one of this exchange"));
        }
        let user = self.challenged_user(credentials, &exchange)?;
        let decoy = algorithm.decoy(shared_keys.decoy.expose(), &exchange.username);
        let keys = user
            .as_ref()
            .and_then(|user| user.keys(algorithm.hash))
            .unwrap_or(decoy);
        let signed = [
            &exchange.client_first_bare,
            &exchange.server_first,
            &client_final.without_proof,
        ];
        let signed = signed.map(String::as_str).join(",");
        let mut user = user;
        let prove = |keys: &ScramRecord| keys.prove(signed.as_bytes(), &client_final.proof);
        let mut signature = prove(&keys);
        if signature.is_none()
            && let Some(old) = user.as_mut().and_then(|user| user.old.take())
        {
            signature = old.keys(algorithm.hash).as_ref().and_then(prove);
            user = Some(*old);
        }
        // No proof fits the keys of an unknown user.
        let (Some(signature), Some(mut user)) = (signature, user) else {
            return Err(ScramError::denied(Reason::ScramBadProof, "invalid-proof", ""));
        };
        if matches!(exchange.user, ChallengedUser::FetchedKeys { .. }) {
            let current = match &self.users {
                ScramUsers::Http(client) => {
                    let found = client.look_up(&with_username(credentials, &exchange.username)).await?;
                    Option::clone(&found.output)
                }
                ScramUsers::BuiltIn(_) => None,
            };
            let current = current.filter(|current| current.record == user.record);
            user = current.ok_or(ScramError::bad_state("the user has changed since the exchange began"))?;
        }
        self.admit(user, exchange.username, credentials, server_final(&signature))
    }

    /// The user whose salt the client got, unless it was deleted since.
    fn challenged_user(
        &self,
        credentials: &Credentials,
        exchange: &ScramExchange,
    ) -> Result<Option<ScramUser>, ScramError> {
        let challenged = match &exchange.user {
            ChallengedUser::Unknown => return Ok(None),
            ChallengedUser::Fetched(user) => return Ok(Some(ScramUser::clone(user))),
            ChallengedUser::FetchedKeys { record } => {
                return Ok(Some(ScramUser {
                    record: record.clone(),
                    // It cannot be admitted without the rest.
                    is_disabled: true,
                    identity: ClientIdentity::default(),
                    client_id: String::new(),
                    old: None,
                }));
            }
            ChallengedUser::BuiltIn { revision } => *revision,
        };
        match self.built_in_user(credentials, &exchange.username) {
            Some((_, revision)) if revision < challenged => {
                let why = "this node does not have the user's last change yet";
                Err(ProviderError::new(Reason::NotReady, why).into())
            }
            // A rotation keeps the salt, so the challenge still fits.
            Some((user, revision)) if revision > challenged && user.old.is_none() => {
                Err(ScramError::bad_state("the user has changed since the exchange began"))
            }
            user => Ok(user.map(|(user, _)| user)),
        }
    }

    /// Decides about a user with a valid proof.
    fn admit(
        &self,
        user: ScramUser,
        username: String,
        credentials: &Credentials,
        auth_data: Vec<u8>,
    ) -> Result<Verdict, ScramError> {
        let denied = |reason, why| Err(ScramError::denied(reason, "other-error", why));
        let mut identity = user.identity;
        if user.is_disabled {
            return denied(Reason::UserDisabled, "");
        }
        if identity.expire_at.is_some_and(|time| time <= self.context.clock.now()) {
            return denied(Reason::CredentialExpired, "");
        }
        if let Some(why) = wrong_client_id(&user.client_id, &credentials.client_id) {
            return denied(Reason::ClientIdMismatch, why);
        }
        let claimed = &credentials.username;
        let is_other = !claimed.is_empty() && saslprep(claimed).ok().as_deref() != Some(&username);
        if self.settings.bind_username && is_other {
            let why = "the user name of the connection is not the proven one (`bind_username`)";
            return denied(Reason::NotAuthorized, why);
        }
        identity.subject = Some(username.clone());
        identity.client_attrs.insert("scram_username".to_owned(), username);
        identity.auth_data = auth_data;
        Ok(Verdict::Allow(Box::new(identity)))
    }

    fn locate<'a>(&self, credentials: &'a Credentials, username: &'a str) -> UserName<'a> {
        match self.users {
            ScramUsers::BuiltIn(source) => source.locate(
                &*self.context.users,
                (&self.key.chain, &self.key.id),
                &credentials.namespace,
                username,
            ),
            ScramUsers::Http(_) => UserName {
                namespace: "",
                user_id: username,
            },
        }
    }

    /// Returns a user of the cluster with its revision.
    fn built_in_user(&self, credentials: &Credentials, username: &str) -> Option<(ScramUser, u64)> {
        let name = self.locate(credentials, username);
        let now = self.context.clock.now();
        let user = name.find(&*self.context.users, &self.key.chain, &self.key.id)?;
        let with_keys = |record: &PasswordRecord, is_old| ScramUser {
            record: record.expose().to_owned(),
            is_disabled: user.disabled,
            identity: ClientIdentity::of_user(name, &user, LastLogin::at(now, is_old)),
            client_id: user.client_id.clone(),
            old: None,
        };
        let old = user.old_password_at(now).map(|old| Box::new(with_keys(old, true)));
        Some((
            ScramUser {
                old,
                ..with_keys(&user.password, false)
            },
            user.revision,
        ))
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

    /// Only the second step has a proof.
    fn lookup_name<'a>(&self, credentials: &'a Credentials) -> Option<LookupName<'a>> {
        let sealed = Some(&credentials.exchange).filter(|sealed| !sealed.is_empty())?;
        let keys = self.context.keys.shared_keys()?;
        let exchange = ScramExchange::decrypt(sealed, &keys).ok()?;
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
