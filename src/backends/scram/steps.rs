//! The two steps of a SCRAM login: the challenge, and the check of the client's proof.
#![warn(clippy::large_futures)]

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use portcullis_hash::{Scram, ScramHash, ScramRecord, saslprep};
use portcullis_model::auth::{
    Challenge, ClientIdentity, Credentials, LastLogin, PasswordRecord, Provider as _, ProviderError, Reason, Rejection,
    Verdict,
};

use super::exchange::{ChallengedUser, ExchangeId, ScramExchange, ScramUser};
use super::messages::{ClientFinal, ClientFirst, ScramError, server_final, server_first};
use super::{ScramAuthenticator, ScramUsers, with_username};
use crate::backend::unavailable;
use crate::settings::client_id::wrong_client_id;

/// Random bytes of the server in a nonce.
const NONCE_BYTES: usize = 18;

const USER_CHANGED: ScramError = ScramError::bad_state("the user has changed since the exchange began");

struct BuiltInScramUser {
    user: ScramUser,
    revision: u64,
}

struct ProvenUser {
    user: ScramUser,
    server_signature: Vec<u8>,
}

impl ScramAuthenticator {
    /// Both steps box their requests to an HTTP server, so that the future stays small for built-in users.
    pub(super) async fn decide(&self, credentials: &Credentials) -> Result<Verdict, ProviderError> {
        let hash = match ScramHash::from_mechanism(&credentials.auth_method) {
            Some(hash) if self.supports(&credentials.auth_method) => hash,
            _ => return Ok(Verdict::ignore(Reason::MethodMismatch)),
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

    /// The first step: answers the client's first message with a salt and a nonce.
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
                user.map(|BuiltInScramUser { user, revision }| (user, ChallengedUser::BuiltIn { revision }))
            }
            ScramUsers::Http(client) => {
                let proven = with_username(credentials, &username);
                if let Some(missing) = client.missing_value(&proven) {
                    let why = format!("the client has no `{}`", missing.name());
                    return Ok(Verdict::Ignore(Rejection::new(Reason::MissingCredential, why)));
                }
                let user = Option::clone(&Box::pin(client.look_up(&proven)).await?.output);
                user.map(|user| (user.clone(), ChallengedUser::Fetched(Box::new(user))))
            }
        };
        let keys = user.and_then(|(user, challenged)| Some((user.keys(algorithm.hash)?, challenged)));
        if keys.is_none() && algorithm.hash != self.settings.scram.hash {
            return Ok(Verdict::ignore(Reason::MethodMismatch));
        }
        // The decoy is always computed, so that the response time does not reveal whether the user exists.
        let decoy = algorithm.decoy(shared_keys.decoy.expose(), &username);
        let (record, user) = keys.unwrap_or((decoy, ChallengedUser::Unknown));

        let mut random = [0; NONCE_BYTES + size_of::<ExchangeId>()];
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
            authenticator_revision: self.context.users.authenticator_revision(&self.key),
        };
        let exchange = exchange.seal_within_limit(&shared_keys);
        Ok(Verdict::Continue(Challenge {
            auth_data: server_first.into_bytes(),
            exchange: exchange.ok_or_else(|| unavailable("the exchange cannot be encrypted"))?,
        }))
    }

    /// The second step: checks the client's proof. The exchange cannot be used again.
    async fn check_proof(&self, credentials: &Credentials, algorithm: Scram) -> Result<Verdict, ScramError> {
        let shared_keys = self.shared_keys()?;
        let exchange = ScramExchange::open(&credentials.exchange, &shared_keys, self.context.clock.now())?;
        if exchange.chain == self.key.chain && exchange.authenticator != self.key.id {
            let why = "another authenticator began the exchange";
            return Ok(Verdict::Ignore(Rejection::new(Reason::MethodMismatch, why)));
        }
        self.check_unchanged(&exchange, credentials)?;
        self.completed.add(exchange.id, self.context.clock.instant())?;

        let client_final = ClientFinal::parse(&credentials.auth_data)?;
        if client_final.channel_binding != exchange.gs2_header.as_bytes() {
            let why = "`c=` is not the GS2 header of the first message";
            return Err(ScramError::invalid("channel-bindings-dont-match", why));
        }
        if client_final.nonce != exchange.nonce {
            return Err(ScramError::bad_state("the nonce is not the one of this exchange"));
        }

        let user = self.challenged_user(credentials, &exchange, algorithm.hash)?;
        let decoy = algorithm.decoy(shared_keys.decoy.expose(), &exchange.username);
        let auth_message = [
            exchange.client_first_bare.as_str(),
            &exchange.server_first,
            &client_final.without_proof,
        ]
        .join(",");
        let Some(mut proven) = verify_proof(user, decoy, auth_message.as_bytes(), &client_final.proof) else {
            return Err(ScramError::denied(Reason::ScramBadProof, "invalid-proof", ""));
        };

        if let ChallengedUser::FetchedKeys { record } = &exchange.user {
            proven.user = Box::pin(self.fetch_again(credentials, &exchange.username, record)).await?;
        }
        self.admit(
            proven.user,
            exchange.username,
            credentials,
            server_final(&proven.server_signature),
        )
    }

    /// Fails unless the second step has the listener, the settings and the mechanism of the first.
    fn check_unchanged(&self, exchange: &ScramExchange, credentials: &Credentials) -> Result<(), ScramError> {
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
        Ok(())
    }

    /// Fetches a user that was too large for the exchange. The user must still have the keys in `record`.
    async fn fetch_again(
        &self,
        credentials: &Credentials,
        username: &str,
        record: &str,
    ) -> Result<ScramUser, ScramError> {
        let ScramUsers::Http(client) = &self.users else {
            return Err(USER_CHANGED);
        };
        let found = client.look_up(&with_username(credentials, username)).await?;
        match Option::clone(&found.output) {
            Some(user) if user.record == record => Ok(user),
            _ => Err(USER_CHANGED),
        }
    }

    /// The user whose salt the client got, unless it was deleted since.
    fn challenged_user(
        &self,
        credentials: &Credentials,
        exchange: &ScramExchange,
        hash: ScramHash,
    ) -> Result<Option<ScramUser>, ScramError> {
        let challenged = match &exchange.user {
            // The client has got the salt of a decoy, so no proof can be right. The first node can have lagged.
            ChallengedUser::Unknown if self.has_built_in_keys(credentials, &exchange.username, hash) => {
                let why = "the exchange began at a node that did not have the user yet";
                return Err(ProviderError::new(Reason::NotReady, why).into());
            }
            ChallengedUser::Unknown => return Ok(None),
            ChallengedUser::Fetched(user) => return Ok(Some(ScramUser::clone(user))),
            ChallengedUser::FetchedKeys { record } => {
                return Ok(Some(ScramUser {
                    record: record.clone(),
                    // This user must not be admitted before its other fields are fetched.
                    is_disabled: true,
                    identity: ClientIdentity::default(),
                    client_id: String::new(),
                    old: None,
                }));
            }
            ChallengedUser::BuiltIn { revision } => *revision,
        };
        match self.built_in_user(credentials, &exchange.username) {
            // A rotation keeps the salt, so the challenge still fits.
            Some(found) if found.revision != challenged && found.user.old.is_none() => Err(USER_CHANGED),
            found => Ok(found.map(|found| found.user)),
        }
    }

    fn has_built_in_keys(&self, credentials: &Credentials, username: &str, hash: ScramHash) -> bool {
        if let ScramUsers::Http(_) = self.users {
            return false;
        }
        let found = self.built_in_user(credentials, username);
        found.is_some_and(|found| found.user.keys(hash).is_some())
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

    fn built_in_user(&self, credentials: &Credentials, username: &str) -> Option<BuiltInScramUser> {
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
        Some(BuiltInScramUser {
            user: ScramUser {
                old,
                ..with_keys(&user.password, false)
            },
            revision: user.revision,
        })
    }
}

/// Checks a proof against the current keys of a user, and then against its old ones. Without a user, the decoy takes the same time.
fn verify_proof(user: Option<ScramUser>, decoy: ScramRecord, auth_message: &[u8], proof: &[u8]) -> Option<ProvenUser> {
    let hash = decoy.parameters().hash;
    let keys = user.as_ref().and_then(|user| user.keys(hash)).unwrap_or(decoy);
    let server_signature = keys.prove(auth_message, proof);
    let user = user?;
    if let Some(server_signature) = server_signature {
        return Some(ProvenUser { user, server_signature });
    }

    let old = user.old?;
    let server_signature = old.keys(hash)?.prove(auth_message, proof)?;
    Some(ProvenUser {
        user: *old,
        server_signature,
    })
}
