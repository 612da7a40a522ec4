//! The port to running authenticators, whatever their backend: credentials go in, a verdict comes out.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;

use serde::{Deserialize, Serialize};

use super::deadline::Deadline;
use super::reason::Reason;
use super::trace::LoginTrace;
use crate::auth::blocking::guess::{LookupName, UserPresence};
use crate::auth::blocking::standing::GuessStanding;
use crate::auth::clock::Timestamp;
use crate::auth::rules::rule::{AclRule, ClientNames};
use crate::auth::rules::rule_set::groups_in;
use crate::auth::secrets::Secret;
use crate::auth::status::provider_status::{BackendUsage, Health, TrustedAuthority};
use crate::auth::users::namespace::{NAMESPACE_ATTRIBUTE, RequestedNamespace, UserName};
use crate::auth::users::user_fields::UserRecord;
use crate::auth::users::user_history::LastLogin;
use crate::auth::{Access, NameKind, SourceReply, SourceRequest};

/// The credentials of a client and what else is known about it. An empty text means that the client has none.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The listener that the client connects to. It selects the chain.
    pub listener: String,
    /// MQTT client ID.
    pub client_id: String,
    pub username: String,
    /// `None` if the client sent no password, which differs from an empty one.
    pub password: Option<Secret>,
    /// The password is a bearer token of HTTP, which comes without a user name.
    pub is_bearer: bool,
    /// MQTT 5 authentication method.
    pub auth_method: String,
    /// MQTT 5 authentication data.
    pub auth_data: Vec<u8>,
    /// The state from the last [`Challenge`] of an exchange.
    pub exchange: Vec<u8>,
    pub peer_host: String,
    /// `peer_host` is the address of a gateway for many clients, so their guesses do not count for it.
    pub is_behind_gateway: bool,
    /// The caller is a proxy, which checks no rules after the login.
    pub is_beyond_rules: bool,
    /// The port is 0 if it is unknown.
    pub peer_port: u16,
    pub cert_common_name: String,
    pub cert_subject: String,
    /// The client's TLS certificate, PEM.
    pub cert_pem: Vec<u8>,
    /// RabbitMQ has taken the user name from a certificate that it has checked, and does not pass on.
    pub is_named_by_rabbitmq: bool,
    /// MQTT zone.
    pub zone: String,
    /// Attributes that the broker already has for the client.
    pub client_attrs: BTreeMap<String, String>,
    pub namespace: RequestedNamespace,
    /// Records the login if an operator wants an explanation.
    pub trace: LoginTrace,
    pub standing: GuessStanding,
    pub deadline: Deadline,
    /// The access that a rule source is asked about.
    pub access: Option<Box<Access>>,
}

impl Credentials {
    pub fn names(&self) -> ClientNames<'_> {
        ClientNames {
            username: &self.username,
            client_id: &self.client_id,
        }
    }
}

pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A running authenticator. When it is replaced, it lives until its last login has ended.
pub trait Provider: Send + Sync {
    /// Checks a client. Must not hash on the calling thread. Must not change anything, because explanations call it too, except that an
    /// exchange can be completed only once.
    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>>;

    /// Answers a question about topics. Only a rule source is asked.
    fn ask_for_rules(&self, _request: SourceRequest) -> BoxFuture<'_, Result<SourceReply, ProviderError>> {
        Box::pin(async {
            Err(ProviderError::new(
                Reason::BackendUnavailable,
                "an authenticator is no rule source",
            ))
        })
    }

    /// Which name an allowed client has proved, unless it is a built-in user.
    fn name_proof(&self) -> NameProof {
        NameProof::Subject
    }

    /// Runs after this authenticator has allowed a login, but not after an explanation. Must not block.
    fn on_allowed(&self, _credentials: &Credentials, _identity: &ClientIdentity) {}

    /// Until when a login that is allowed now would be allowed again, unless the store changes or its own credential ends.
    /// Returns `None` if the decision also depends on something else, such as a backend or a file.
    fn allows_alike_until(&self) -> Option<Timestamp> {
        None
    }

    /// Whether a login that was passed on for this reason will be passed on again, unless the store changes.
    fn passes_on_alike(&self, _reason: Reason) -> bool {
        false
    }

    /// The name whose password or proof [`Self::authenticate`] would check. Wrong ones count against it. `None` if there is nothing to guess.
    fn lookup_name<'a>(&self, _credentials: &'a Credentials) -> Option<LookupName<'a>> {
        None
    }

    /// The name that a client claims inside its authentication data, for the list of denials.
    fn name_in_exchange(&self, _credentials: &Credentials) -> Option<String> {
        None
    }

    /// Whether a name from [`Self::lookup_name`] has a user. Must not block.
    fn presence(&self, _name: &LookupName<'_>) -> UserPresence {
        UserPresence::Remote
    }

    /// Whether the authenticator finds a client only within the namespace of the login.
    fn looks_up_namespace(&self) -> bool {
        false
    }

    /// Whether the authenticator supports this method of MQTT 5 enhanced authentication.
    fn supports(&self, _auth_method: &str) -> bool {
        false
    }

    fn health(&self) -> Health;

    /// The CAs whose client certificates this authenticator admits.
    fn authorities(&self) -> Vec<TrustedAuthority> {
        Vec::new()
    }

    /// Checks what is too intrusive for regular probes. Runs only when an operator tests the settings.
    fn test(&self) -> BoxFuture<'_, Result<(), ProviderError>> {
        Box::pin(async { Ok(()) })
    }

    /// Whether an HTTP service answers a request about a made-up client with status 401 or 403. A probe sends no such request.
    fn refuses_test_request(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { false })
    }

    /// A number that is equal for all logins of a client, by the values that the backend looks up. With `None`, the client's names count.
    fn client_key(&self, _credentials: &Credentials) -> Option<u64> {
        None
    }

    fn usage(&self) -> BackendUsage {
        BackendUsage::default()
    }

    /// Clears the cache of backend responses.
    fn purge(&self) {}

    /// The reason of the error if a decision takes too long.
    fn timeout_reason(&self) -> Reason {
        Reason::BackendTimeout
    }
}

/// The name that a login proves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NameProof {
    /// The authenticator checks the user name that the client sends.
    #[default]
    SentName,
    /// The login proves only its subject, if it has one.
    Subject,
    /// The subject is a claim that takes the place of the user name.
    Claim,
    /// The client has sent no credential.
    Anonymous,
}

/// Why a provider could not decide.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}: {detail}")]
pub struct ProviderError {
    pub reason: Reason,
    /// Only operators see this text, and it has no secrets.
    pub detail: String,
    /// Only an optional health check has failed. Logins do not depend on it, so the backend still counts as connected.
    pub is_health_check: bool,
    pub scope: FailureScope,
}

/// What a failure says about the health of an authenticator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureScope {
    /// The failure may concern every client.
    Backend,
    /// The backend has found a record that cannot be used.
    Record,
    /// The failure says nothing, because any client can cause it.
    Login,
}

impl ProviderError {
    pub fn new(reason: Reason, detail: impl Into<String>) -> Self {
        Self {
            reason,
            detail: detail.into(),
            is_health_check: false,
            scope: FailureScope::Backend,
        }
    }

    #[must_use]
    pub fn about(self, scope: FailureScope) -> Self {
        Self { scope, ..self }
    }

    /// The error of an optional health check.
    pub fn health_check(detail: impl Into<String>) -> Self {
        Self {
            is_health_check: true,
            ..Self::new(Reason::BackendBadResponse, detail)
        }
    }
}

/// A provider's decision. If it cannot decide, it returns a [`ProviderError`] instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The authenticator does not know the client or does not apply to it. The next one is asked.
    Ignore(Rejection),
    Allow(Box<ClientIdentity>),
    Deny(Rejection),
    /// The exchange needs one more step.
    Continue(Challenge),
}

impl Verdict {
    pub fn ignore(reason: Reason) -> Self {
        Self::Ignore(reason.into())
    }

    pub fn deny(reason: Reason) -> Self {
        Self::Deny(reason.into())
    }
}

/// Why a provider does not accept a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    pub reason: Reason,
    /// What the reason leaves open, such as the name of a claim. Only operators see this text, and it has no secrets.
    pub detail: String,
    /// The last message of an exchange, for the client; often empty.
    pub auth_data: Vec<u8>,
}

impl Rejection {
    pub fn new(reason: Reason, detail: impl Into<String>) -> Self {
        Self {
            reason,
            detail: detail.into(),
            auth_data: Vec::new(),
        }
    }
}

impl From<Reason> for Rejection {
    fn from(reason: Reason) -> Self {
        Self::new(reason, String::new())
    }
}

/// What an authenticator knows about a client that it allows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientIdentity {
    /// The broker skips its authorization checks for this client.
    pub is_superuser: bool,
    /// Attributes that replace those of the broker.
    pub client_attrs: BTreeMap<String, String>,
    /// When the broker must close the connection.
    pub expire_at: Option<Timestamp>,
    /// Client ID to use instead of the client's own; empty to keep it.
    pub client_id_override: String,
    /// Rules that the broker checks before its own.
    pub acl: Vec<AclRule>,
    /// When the rules and the superuser flag end, if the connection may last longer.
    pub acl_expire_at: Option<Timestamp>,
    /// The name that a token (`sub`), a certificate or a SCRAM exchange proves. It can differ from the user name of the connection.
    pub subject: Option<String>,
    /// The last message of an exchange.
    pub auth_data: Vec<u8>,
    /// The revision of a user whose password hash should be replaced by a stronger one. Passes from [`Provider::authenticate`] to
    /// [`Provider::on_allowed`].
    pub rehash_revision: Option<u64>,
    /// Set if the client is a built-in user. It stays on this node.
    #[serde(skip)]
    pub user: Option<UserMatch>,
    /// `subject` is the user name for rules, because the client need not send one.
    #[serde(skip)]
    pub is_named_by_subject: bool,
    /// Takes the place of such a subject if that begins with the client's namespace.
    #[serde(skip)]
    pub name_in_namespace: Option<String>,
    /// When the certificate of a built-in user ends, or the time that its login may last. The user's own expiry can be extended.
    #[serde(skip)]
    pub credential_end: Option<Timestamp>,
    /// The token or the certificate is valid from this time on.
    #[serde(skip)]
    pub credential_start: Option<Timestamp>,
    /// Groups that a token or a backend has named in a doubtful form. Only their denials apply.
    #[serde(skip)]
    pub denying_groups: Vec<String>,
    /// How a backend stores the names that the client has spelled differently.
    #[serde(skip)]
    pub stored_spellings: Vec<(NameKind, String)>,
}

/// The built-in user that a client has proved to be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserMatch {
    pub namespace: String,
    pub user_id: String,
    pub groups: Vec<String>,
    pub revision: u64,
    /// Set if the user's last login must be updated.
    pub new_login: Option<LastLogin>,
}

impl ClientIdentity {
    /// The identity of a built-in user that logs in now.
    pub fn of_user(name: UserName<'_>, user: &UserRecord, login: LastLogin) -> Self {
        let mut client_attrs = user.attributes.clone();
        if !name.namespace.is_empty() {
            client_attrs.insert(NAMESPACE_ATTRIBUTE.to_owned(), name.namespace.to_owned());
        }
        Self {
            is_superuser: user.is_superuser,
            client_attrs,
            expire_at: user.expires_at,
            acl: user.acl.clone(),
            user: Some(UserMatch {
                namespace: name.namespace.to_owned(),
                user_id: name.user_id.to_owned(),
                groups: user.groups.clone(),
                revision: user.revision,
                new_login: (login != user.last_login).then_some(login),
            }),
            ..Self::default()
        }
    }

    pub fn groups(&self) -> Vec<String> {
        match &self.user {
            Some(user) => user.groups.clone(),
            None => groups_in(&self.client_attrs),
        }
    }

    /// The namespace of a built-in user. Other clients have the one that the authenticator has returned, or else the requested one.
    pub fn namespace<'a>(&'a self, requested: &'a RequestedNamespace) -> &'a str {
        if let Some(user) = &self.user {
            return &user.namespace;
        }
        if requested.is_from_key {
            return &requested.name;
        }
        self.client_attrs.get(NAMESPACE_ATTRIBUTE).unwrap_or(&requested.name)
    }

    /// The user name for rules, if a claim or a certificate without a user gives it.
    pub fn rule_name(&self) -> Option<&str> {
        if !self.is_named_by_subject {
            return None;
        }
        self.name_in_namespace.as_deref().or(self.subject.as_deref())
    }

    /// When the client must log in again. A built-in user loses its topics at its expiry, but keeps its login.
    pub const fn login_end(&self) -> Option<Timestamp> {
        if self.user.is_some() {
            self.credential_end
        } else {
            self.expire_at
        }
    }

    /// Ends the login at this time at the latest.
    pub fn end_at(&mut self, end: Timestamp) {
        let earlier = |known: Option<Timestamp>| Some(known.map_or(end, |known| known.min(end)));
        self.expire_at = earlier(self.expire_at);
        self.credential_end = earlier(self.credential_end);
    }

    /// When the rules and the superuser flag end.
    pub fn rules_end(&self) -> Option<Timestamp> {
        self.acl_expire_at.or(self.expire_at)
    }

    /// The name that an exchange, a claim or a certificate has proved. A broker can take it as the user name.
    pub fn proven_username(&self) -> Option<&str> {
        let is_exchange = !self.auth_data.is_empty();
        if self.is_named_by_subject || is_exchange {
            self.subject.as_deref()
        } else {
            None
        }
    }
}

/// The next step of an exchange.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Challenge {
    /// The message for the client.
    pub auth_data: Vec<u8>,
    /// Encrypted state that the client must return with its response.
    pub exchange: Vec<u8>,
}
