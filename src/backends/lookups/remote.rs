//! Authenticators whose users are in another system.

use std::fmt;
use std::sync::Arc;

use portcullis_model::auth::{
    AuthenticatorKey, BackendUsage, BoxFuture, Clock, Credentials, FailureScope, GROUPS_ATTRIBUTE, Health, LoginTrace,
    LookupName, NameProof, Provider, ProviderError, Reason, Rejection, Verdict,
};
use serde_json::{Map, Value};

use super::account::{Account, assumption, has_bare_hash, hash_text};
use super::groups::NamedGroups;
use crate::backend::{Context, Opened};
use crate::passwords::check::{HashSettings, PasswordAttempt, PasswordChecker};
use crate::resilience::{BackendClient, CachedResult, Lookup, LookupOutput, LookupTimeout, RemoteSettings};

/// What a backend says about a client.
pub(crate) enum LookupResult {
    /// The backend does not know the client.
    Unknown,
    /// The backend has an account, and this node checks the password.
    Account(Box<Account>),
    /// The backend has decided.
    Decided(Verdict),
}

impl LookupResult {
    /// The result without a lookup, if no account can have the client's values (such as text that is not UTF-8).
    pub(crate) fn impossible(credentials: &Credentials) -> Self {
        let note = "backend not asked: no user can have these credentials";
        credentials.trace.note(|| note.to_owned());
        Self::Unknown
    }

    /// Reads the fields of an account, if one was found. The trace gets the names of the fields and no values.
    pub(crate) fn from_fields(
        found: Option<Map<String, Value>>,
        kind: &'static str,
        hashes: &HashSettings,
        credentials: &Credentials,
    ) -> Result<Self, ProviderError> {
        let Some(fields) = found else {
            credentials.trace.note(|| format!("no matching {kind}"));
            return Ok(Self::Unknown);
        };
        let names = fields.keys().map(String::as_str);
        note_found(format_args!("a {kind}"), names, &credentials.trace);
        note_unread_groups(&fields, &credentials.trace);
        if hash_text(&fields).is_some_and(|hash| !hash.is_empty() && !hashes.accepts(&hash)) {
            let account = Account::with_refused_hash("the stored hash begins with none of `hash_prefixes`");
            return Ok(Self::Account(Box::new(account)));
        }
        let algorithm = &hashes.password_hash_algorithm;
        let account = Account::read(&fields, algorithm).map_err(|error| {
            if has_bare_hash(&fields) {
                credentials.trace.note(|| assumption(algorithm));
            }
            error.about(FailureScope::Record)
        })?;
        Ok(Self::Account(Box::new(account)))
    }
}

impl LookupOutput for LookupResult {
    fn is_negative(&self) -> bool {
        !matches!(self, Self::Account(_) | Self::Decided(Verdict::Allow(_)))
    }
}

/// Notes in the trace what was found, and the names of its fields.
pub(crate) fn note_found<'a>(what: impl fmt::Display, names: impl Iterator<Item = &'a str>, trace: &LoginTrace) {
    trace.note(|| match names.collect::<Vec<_>>().as_slice() {
        [] => format!("found {what}"),
        names => format!("found {what} with {}", names.join(", ")),
    });
}

pub(crate) fn note_unread_groups(fields: &Map<String, Value>, trace: &LoginTrace) {
    let is_unread = |groups| NamedGroups::read_field(groups).is_none();
    if trace.is_recording() && fields.get(GROUPS_ATTRIBUTE).is_some_and(is_unread) {
        trace.note(|| "`groups` has no effect: it must be a list of names, or a text with commas".to_owned());
    }
}

/// An open authenticator that looks clients up in a backend.
pub(crate) struct RemoteProvider<L: Lookup<Output = LookupResult>> {
    client: BackendClient<L>,
    /// There is no checker if the backend checks passwords itself.
    passwords: Option<PasswordChecker>,
    clock: Arc<dyn Clock>,
}

impl<L: Lookup<Output = LookupResult>> RemoteProvider<L> {
    /// Starts to probe the backend. Must be called within a runtime.
    pub(crate) fn open(
        key: &AuthenticatorKey,
        lookup: L,
        settings: &RemoteSettings,
        timeout: LookupTimeout,
        hashes: Option<HashSettings>,
        context: &Context,
    ) -> Opened {
        Ok(Arc::new(Self {
            client: BackendClient::open(key, lookup, settings, timeout, context)?,
            passwords: hashes.map(|hashes| PasswordChecker::new(hashes, context)),
            clock: Arc::clone(&context.clock),
        }))
    }

    async fn decide(&self, credentials: &Credentials) -> Result<Verdict, ProviderError> {
        if let Some(missing) = self.client.missing_value(credentials) {
            let why = format!("the client has no `{}`", missing.name());
            return Ok(Verdict::Ignore(Rejection::new(Reason::MissingCredential, why)));
        }
        let found = self.client.look_up(credentials).await?;
        let verdict = self.verdict(&found, credentials).await?;
        let is_wrong_password =
            matches!(verdict, Verdict::Deny(_)) && matches!(*found.output, LookupResult::Account(_));
        if found.is_cached && is_wrong_password {
            // The password may have been changed since.
            let found = Box::pin(self.client.refresh(credentials)).await?;
            return self.verdict(&found, credentials).await;
        }
        Ok(verdict)
    }

    async fn verdict(
        &self,
        found: &CachedResult<LookupResult>,
        credentials: &Credentials,
    ) -> Result<Verdict, ProviderError> {
        let user = self.client.lookup_key(credentials).to_le_bytes();
        let attempt = PasswordAttempt::new(&user, credentials);
        let verdict = match (&*found.output, &self.passwords) {
            (LookupResult::Decided(verdict), _) => verdict.clone(),
            (LookupResult::Unknown | LookupResult::Account(_), None) => Verdict::ignore(Reason::UnknownUser),
            (LookupResult::Unknown, Some(passwords)) => {
                passwords.dummy_verify(None, attempt).await?;
                Verdict::ignore(Reason::UnknownUser)
            }
            (LookupResult::Account(account), Some(passwords)) => {
                let checked = check(account, passwords, attempt).await;
                checked.map_err(|error| error.about(FailureScope::Record))?
            }
        };
        Ok(match verdict {
            Verdict::Allow(identity) if identity.expire_at.is_some_and(|end| end <= self.clock.now()) => {
                Verdict::deny(Reason::CredentialExpired)
            }
            other => other,
        })
    }
}

/// Checks the password of an account. Every denied login takes the same time (see [`crate::passwords::timing`]), and a client learns why a user
/// may not log in only if the password is right.
async fn check(
    account: &Account,
    passwords: &PasswordChecker,
    attempt: PasswordAttempt<'_>,
) -> Result<Verdict, ProviderError> {
    if account.passwords.is_empty() {
        passwords.dummy_verify(None, attempt).await?;
        // Any other refusal would tell a client without the password something about the user.
        let rejection = match &account.refusal {
            Some(refusal) if refusal.reason == Reason::BadUsernameOrPassword => refusal.clone(),
            _ => Rejection::new(Reason::BadUsernameOrPassword, "the user has no password"),
        };
        return Ok(Verdict::Deny(rejection));
    }
    let mut verdict = Verdict::deny(Reason::BadUsernameOrPassword);
    for known in &account.passwords {
        attempt.trace.note(|| known.explanation(passwords.algorithm()));
        if !passwords.verify(&known.stored, known.encoded(), attempt).await? {
            continue;
        }
        if let Some(refusal) = &account.refusal {
            verdict = Verdict::Deny(refusal.clone());
        } else if let Some(rejection) = passwords.too_weak(&known.stored, known.encoded()) {
            verdict = Verdict::Deny(rejection);
        } else {
            return Ok(Verdict::Allow(Box::new(account.identity.clone())));
        }
    }
    let last = account.passwords.last().map(|known| &known.stored);
    passwords.dummy_verify(last, attempt).await?;
    Ok(verdict)
}

impl<L: Lookup<Output = LookupResult>> Provider for RemoteProvider<L> {
    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>> {
        Box::pin(self.decide(credentials))
    }

    fn lookup_name<'a>(&self, credentials: &'a Credentials) -> Option<LookupName<'a>> {
        self.client.lookup_name(credentials)
    }

    fn looks_up_namespace(&self) -> bool {
        self.client.looks_up_namespace()
    }

    fn name_proof(&self) -> NameProof {
        if self.client.looks_up_username() {
            NameProof::SentName
        } else {
            NameProof::Subject
        }
    }

    fn health(&self) -> Health {
        self.client.health()
    }

    fn refuses_test_request(&self) -> BoxFuture<'_, bool> {
        Box::pin(self.client.refuses_test_request())
    }

    fn test(&self) -> BoxFuture<'_, Result<(), ProviderError>> {
        Box::pin(self.client.test())
    }

    fn client_key(&self, credentials: &Credentials) -> Option<u64> {
        self.client.client_key(credentials)
    }

    fn usage(&self) -> BackendUsage {
        self.client.usage()
    }

    fn purge(&self) {
        self.client.purge();
    }
}
