//! Operators that use an API key: `pck_<id>_<secret>`. Only the SHA-256 of the secret is stored.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use http::Extensions;
use portcullis_client::pb::v1::DeleteOperatorResponse;
use portcullis_cluster::net::{client_address, secret_digest};
use portcullis_model::auth::{KeyScope, Timestamp, namespace_error};
use portcullis_model::fields::Violation;
use portcullis_store::{OperatorRecord, Role, SecretHash, WriteOptions, command};
use sha2::{Digest as _, Sha256};

use super::service::OperatorService;
use crate::admin::access::caller::{Caller, CallerKind};
use crate::admin::access::{Call, Operation, op};
use crate::admin::context::handle::{ReadFor, already_applied};
use crate::admin::error::{AdminError, LostSecret};
use crate::admin::key_holders::colleagues::{ID_BYTES, is_generated_key_id};
use crate::admin::tokens::{SecretToken, random_bytes};

const PREFIX: &str = "pck_";
const DAY_MS: u64 = 24 * 3600 * 1000;
const USE_INTERVAL: Duration = Duration::from_secs(300);
const SECRET_BYTES: usize = 32;
const MAX_NAME_BYTES: usize = 128;
const DEFAULT_LIFETIME: Duration = Duration::from_secs(365 * 24 * 3600);

/// A new operator.
#[derive(Clone, Debug)]
pub struct NewOperator {
    pub operator: Arc<OperatorRecord>,
    /// The key is shown once. `None` if the operator uses a certificate.
    pub api_key: Option<SecretToken>,
}

/// A new API key with its stored hash.
#[derive(Clone)]
pub(crate) struct NewKey {
    pub(crate) id: String,
    pub(crate) secret_hash: SecretHash,
    pub(crate) key: SecretToken,
}

impl NewKey {
    /// Reads a key that an operator has provided. Its secret must be too long to guess.
    pub(crate) fn parse(key: &str) -> Option<Self> {
        let (id, secret) = split_key(key)?;
        let is_valid = (1..=MAX_NAME_BYTES).contains(&id.len())
            && secret.len() >= SECRET_BYTES
            && key.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_valid {
            return None;
        }
        Some(Self {
            id: id.to_owned(),
            secret_hash: Sha256::digest(secret).into(),
            key: SecretToken::new(key.to_owned()),
        })
    }

    pub(crate) fn generate() -> Result<Self, AdminError> {
        Self::with_id(hex::encode(random_bytes::<ID_BYTES>()?.as_slice()))
    }

    fn with_id(id: String) -> Result<Self, AdminError> {
        let secret = SecretToken::new(hex::encode(random_bytes::<SECRET_BYTES>()?.as_slice()));
        Ok(Self {
            secret_hash: Sha256::digest(secret.reveal()).into(),
            key: SecretToken::new(format!("{PREFIX}{id}_{}", secret.reveal())),
            id,
        })
    }
}

/// The ID in a refused key, if it has the form of a generated one. Any other text could be a secret.
pub(crate) fn shown_key_id(api_key: &str) -> Option<&str> {
    let (id, _) = split_key(api_key)?;
    is_generated_key_id(id).then_some(id)
}

fn split_key(api_key: &str) -> Option<(&str, &str)> {
    api_key.strip_prefix(PREFIX)?.split_once('_')
}

impl OperatorService {
    /// The operator that an API key belongs to, if the key works now and from this address. Reads memory only.
    pub fn authenticate(&self, api_key: &str, address: IpAddr) -> Option<Caller> {
        let (id, secret) = split_key(api_key)?;
        self.holder_of_key(id, Sha256::digest(secret).into(), address)
    }

    /// Like [`Self::authenticate`], for a key in a request with these extensions.
    pub fn authenticate_request(&self, api_key: &str, extensions: &Extensions) -> Option<Caller> {
        let (id, secret) = split_key(api_key)?;
        self.holder_of_key(
            id,
            secret_digest(extensions, secret.as_bytes()),
            client_address(extensions)?,
        )
    }

    fn holder_of_key(&self, id: &str, hash: SecretHash, address: IpAddr) -> Option<Caller> {
        let operator = self
            .context
            .store
            .operator(id)
            .filter(|operator| self.has_secret(operator, hash))?;
        self.caller(&operator, hash, address)
    }

    /// The operator whose client certificate has this SHA-256, if it works now and from this address.
    pub fn authenticate_certificate(&self, fingerprint: [u8; 32], address: IpAddr) -> Option<Caller> {
        let operator = self.context.store.operator_with_certificate(fingerprint)?;
        self.caller(&operator, operator.secret_hash, address)
    }

    /// Whether the key of a caller still works, for streams.
    pub fn is_still_valid(&self, caller: &Caller) -> bool {
        let CallerKind::ApiKey { secret_hash } = caller.kind else {
            return false;
        };
        self.context.store.operator(&caller.id).is_some_and(|operator| {
            self.has_secret(&operator, secret_hash) && !operator.scope.has_expired(self.context.clock.now())
        })
    }

    fn has_secret(&self, operator: &OperatorRecord, hash: SecretHash) -> bool {
        if let Some((previous, until)) = operator.previous_secret
            && self.context.clock.now() < until
            && verify_slices_are_equal(&previous, &hash).is_ok()
        {
            return true;
        }
        verify_slices_are_equal(&operator.secret_hash, &hash).is_ok()
    }

    fn caller(&self, operator: &OperatorRecord, secret_hash: SecretHash, address: IpAddr) -> Option<Caller> {
        let now = self.context.clock.now();
        if operator.scope.has_expired(now) || !operator.scope.allows_address(address) {
            return None;
        }
        self.note_key_use(operator, now);
        let mut scope = operator.scope.clone();
        // A previous secret is a key that expires with the overlap, so it cannot make a lasting secret.
        if let Some((previous, until)) = operator.previous_secret
            && previous == secret_hash
        {
            scope.expires_at = Some(until);
        }
        Some(Caller {
            id: operator.id.clone(),
            role: operator.role,
            scope,
            kind: CallerKind::ApiKey { secret_hash },
        })
    }

    /// Remembers the first use of a key on each day, until [`Self::record_key_use`] has stored it.
    fn note_key_use(&self, operator: &OperatorRecord, now: Timestamp) {
        let day = |Timestamp(millis)| millis / DAY_MS;
        if operator.last_used_at.is_some_and(|used| day(used) == day(now)) {
            return;
        }
        let is_noted = self.used_keys.read().contains(&operator.id);
        if !is_noted {
            self.used_keys.write().insert(operator.id.clone());
        }
    }

    /// Stores which API keys were used. It runs in the background, because a login must not write.
    pub async fn keep_recording_key_use(self: Arc<Self>) {
        let mut ticks = tokio::time::interval_at(tokio::time::Instant::now() + USE_INTERVAL, USE_INTERVAL);
        loop {
            ticks.tick().await;
            self.record_key_use().await;
        }
    }

    pub(crate) async fn record_key_use(&self) {
        let ids = Vec::from_iter(self.used_keys.read().clone());
        if ids.is_empty() {
            return;
        }
        let command = command::RecordKeyUse(ids.clone());
        if self.context.write(&WriteOptions::system(), command).await.is_ok() {
            self.used_keys.write().retain(|id| !ids.contains(id));
        }
    }

    /// When a new key of this author expires unless the request says otherwise: in a year, or with the author's key.
    pub fn default_expiry<O: Operation>(&self, call: &Call<O>) -> Timestamp {
        let own = self
            .context
            .store
            .operator(call.options.by.name())
            .and_then(|author| author.scope.expires_at);
        let in_a_year = self.context.clock.now().plus(DEFAULT_LIFETIME);
        own.map_or(in_a_year, |own| own.min(in_a_year))
    }

    /// All operators that use an API key, sorted by id.
    pub(crate) fn operators(&self) -> Vec<Arc<OperatorRecord>> {
        self.context.store.operators()
    }

    /// The name to show for the author of a change.
    pub(crate) fn author_name(&self, by: &str) -> String {
        match self.context.store.operator(by) {
            Some(operator) => format!("{} (key {})", operator.name, operator.id),
            // An account is stored by its name.
            None => by.to_owned(),
        }
    }

    /// Creates an operator with an API key, or with the SHA-256 of a client certificate.
    pub async fn create_operator(
        &self,
        call: &Call<op::CreateKey>,
        name: &str,
        role: Role,
        scope: KeyScope,
        certificate: Option<[u8; 32]>,
    ) -> Result<NewOperator, AdminError> {
        let options = &call.options;
        check_name(name)?;
        check_scope(role, &scope, certificate, self.context.clock.now())?;
        require_scope(&call.scope, &scope)?;
        let NewKey { id, secret_hash, key } = NewKey::generate()?;
        let command = command::CreateOperator(Box::new(OperatorRecord {
            scope,
            certificate,
            ..OperatorRecord::new(&id, name, role, secret_hash)
        }));
        let outcome = self.context.write(options, command).await?;
        // The command of a retry has another id, so its reply lacks the operator of the first attempt.
        let is_first = |operator: &Arc<OperatorRecord>| operator.revision == outcome.revision;
        let Some(operator) = outcome
            .reply
            .clone()
            .or_else(|| self.operators().into_iter().find(is_first))
        else {
            return Err(LostSecret::ApiKey { id: name.to_owned() }.error(options));
        };
        // An operator with a certificate has no secret, so a retry loses nothing.
        if certificate.is_some() && operator.certificate == certificate && operator.name == name {
            return Ok(NewOperator {
                operator,
                api_key: None,
            });
        }
        with_key(options, operator, secret_hash, key)
    }

    /// Gives an API key a new secret. The old one works for `overlap`. A key that expires gets `expires_at`, or the default.
    pub async fn rotate_operator(
        &self,
        call: &Call<op::RotateKey>,
        id: &str,
        overlap: Duration,
        expires_at: Option<Timestamp>,
    ) -> Result<NewOperator, AdminError> {
        let options = &call.options;
        self.context.ensure_linearizable(ReadFor::Change).await?;
        let old = self
            .context
            .store
            .operator(id)
            .ok_or_else(|| AdminError::not_found("operator", id))?;
        let expires_at = match (old.scope.expires_at, expires_at) {
            (_, Some(Timestamp::NEVER)) => None,
            (None, Some(_)) => {
                return Err(AdminError::invalid(
                    "expires_at",
                    "cannot be set for a key that never expires: create another key",
                ));
            }
            (None, None) => None,
            (Some(_), Some(requested)) => Some(requested),
            (Some(_), None) => Some(self.default_expiry(call)),
        };
        let scope = KeyScope {
            expires_at,
            ..old.scope.clone()
        };
        check_scope(old.role, &scope, None, self.context.clock.now())?;
        require_scope(&call.scope, &scope)?;
        let NewKey { id, secret_hash, key } = NewKey::with_id(id.to_owned())?;
        let command = command::RotateOperator {
            id,
            secret_hash,
            previous_until: self.context.clock.now().plus(overlap),
            expires_at,
            guessed_seen_by: self.key_holders.recordable(self.key_holders.colleague_behind(&old)),
        };
        let outcome = self.context.write(options, command).await?;
        let operator = outcome
            .reply
            .ok_or_else(|| already_applied(options, outcome.revision))?;
        with_key(options, operator, secret_hash, key)
    }

    /// Deletes an operator. Its API key stops working. Returns the revision.
    pub async fn delete_operator(
        &self,
        call: &Call<op::DeleteKey>,
        id: &str,
    ) -> Result<DeleteOperatorResponse, AdminError> {
        if id.is_empty() {
            return Err(AdminError::invalid("id", "must not be empty"));
        }
        let command = command::DeleteOperator { id: id.into() };
        self.context.catch_up_for_warnings().await;
        let warnings = self.safeguards.warnings_of(command.clone());
        let revision = self.context.write(&call.options, command).await?.revision;
        Ok(DeleteOperatorResponse { revision, warnings })
    }
}

/// Fails for a retry, whose operator has the key of the first attempt.
fn with_key(
    options: &WriteOptions,
    operator: Arc<OperatorRecord>,
    hash: SecretHash,
    key: SecretToken,
) -> Result<NewOperator, AdminError> {
    if operator.secret_hash != hash {
        let id = operator.id.clone();
        return Err(LostSecret::ApiKey { id }.error(options));
    }
    Ok(NewOperator {
        api_key: operator.certificate.is_none().then_some(key),
        operator,
    })
}

/// Fails if the caller has narrower limits. Accounts have none.
fn require_scope(own: &KeyScope, wanted: &KeyScope) -> Result<(), AdminError> {
    if own.includes(wanted) {
        return Ok(());
    }
    let why = "this API key cannot give access for longer or from more addresses than it has itself, and a previous secret ends \
        with its overlap: use the present secret of a key without limits, or an account";
    Err(AdminError::Forbidden(why.into()))
}

fn check_scope(role: Role, scope: &KeyScope, certificate: Option<[u8; 32]>, now: Timestamp) -> Result<(), AdminError> {
    let mut violations = Vec::new();
    let mut refuse = |field: &str, why: &str| violations.push(Violation::new(field, why));
    if role != Role::Client && (scope.adapter.is_some() || certificate.is_some()) {
        refuse("role", "must be `client` with an adapter or a certificate");
    }
    if role == Role::Admin && scope.chain.is_some() {
        refuse("role", "must not be `admin` with a chain or an authenticator");
    }
    if role == Role::Client && scope.authenticator.is_some() {
        refuse("role", "must be `viewer` or `editor` with an authenticator");
    }
    if scope.has_expired(now) {
        refuse("expires_at", "must be in the future");
    }
    if role == Role::Admin && scope.namespace.is_some() {
        refuse("role", "must not be `admin` in a namespace");
    }
    if scope.any_topic && scope.namespace.is_none() {
        refuse("scope.any_topic", "needs a namespace");
    }
    if let Some(why) = scope.namespace.as_deref().and_then(namespace_error) {
        refuse("scope.namespace", why);
    }
    AdminError::unless_empty(violations)
}

fn check_name(name: &str) -> Result<(), AdminError> {
    let mut violations = Vec::new();
    if name.trim().is_empty() {
        violations.push(Violation::new("name", "must not be empty"));
    }
    if name.len() > MAX_NAME_BYTES {
        violations.push(Violation::new("name", "must have at most 128 bytes"));
    }
    if name.contains(char::is_control) {
        violations.push(Violation::new("name", "must not contain control characters"));
    }
    AdminError::unless_empty(violations)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_keys_differ_and_match_their_hashes() {
        let [first, second] = [NewKey::generate().unwrap(), NewKey::generate().unwrap()];
        let (id, secret) = split_key(first.key.reveal()).unwrap();
        assert_eq!((id, id.len()), (&*first.id, 12));
        assert_eq!(<SecretHash>::from(Sha256::digest(secret)), first.secret_hash);
        assert!(first.id != second.id && first.secret_hash != second.secret_hash);
    }

    #[test]
    fn other_text_is_no_key() {
        for text in ["", "pck_", "pck_abc", "Bearer pck_a_b", "a_b"] {
            assert_eq!(split_key(text), None, "{text}");
        }
    }

    #[test]
    fn all_violations_of_a_name_are_reported() {
        assert_eq!(check_name("ann"), Ok(()));
        let Err(AdminError::Invalid(violations)) = check_name(&"\n".repeat(200)) else {
            panic!("the name was accepted")
        };
        assert_eq!(violations.len(), 3);
    }
}
