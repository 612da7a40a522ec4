//! A configured authenticator on this node, with its precondition and its time limit.
//!
//! Opening it reads certificates, secrets and other files, so a blocking thread does that. Logins that reach the authenticator meanwhile
//! wait, and end undecided if it takes too long. If the authenticator cannot be opened, its logins fail, and `on_failure` applies.

mod public_files;

use std::hash::{BuildHasher as _, RandomState};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{
    AuthenticatorKey, AuthenticatorRecord, BackendUsage, BoxFuture, ClientIdentity, Clock, Credentials, Health,
    LookupName, LookupSource, NameProof, Provider, ProviderError, ProviderStatus, Reason, SourceReply, SourceRequest,
    StepLimit, Timestamp, TrustedAuthority, UsedFiles, UserPresence, Verdict,
};
use portcullis_model::fields::Violation;
use tokio::sync::SetOnce;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout, timeout_at};

use super::failures::FailedClients;
use super::site::{ScopeGuard, Withheld};
use super::tenants::confine;
use crate::backend::{Context, Opened, unavailable};
use crate::catalog;
use crate::connections::egress::check_secret_hosts;
use crate::connections::ssl::CertificateEnd;
use crate::expression::Precondition;
use crate::secrets::public_files::used_files;
use crate::secrets::secret_folder::{RefusedFiles, SecretFolder};
use crate::settings::login_age;

/// How long a login waits until the authenticator is open.
const OPENING_TIMEOUT: Duration = Duration::from_secs(5);
/// Queues and hashes give up this long before the authenticator's timeout. So the error is an overload, which ends the login, and not a
/// timeout, with which a client could get past the authenticator.
const OVERLOAD_MARGIN: Duration = Duration::from_millis(20);

/// An open authenticator.
pub(crate) struct OpenAuthenticator {
    pub(crate) provider: Arc<dyn Provider>,
    /// Without a precondition, the authenticator applies to all clients.
    pub(crate) precondition: Option<Precondition>,
    /// The longest time for one decision.
    pub(crate) timeout: Duration,
    /// A rule list looks nothing up, so its precondition alone chooses who gets its rules.
    is_conditional_list: bool,
    max_login_age: Option<Duration>,
    certificates: Vec<CertificateEnd>,
    public_files: Arc<UsedFiles>,
    scope: ScopeGuard,
    clock: Arc<dyn Clock>,
    failed: FailedClients,
    hasher: RandomState,
}

/// A login in progress. If it is dropped after the caller's deadline, the backend has failed that client.
struct PendingLogin<'a> {
    authenticator: &'a OpenAuthenticator,
    credentials: &'a Credentials,
    deadline: Option<Instant>,
}

impl Drop for PendingLogin<'_> {
    fn drop(&mut self) {
        let is_late = self.deadline.is_some_and(|deadline| deadline <= Instant::now());
        if is_late && self.authenticator.provider.timeout_reason() == Reason::BackendTimeout {
            let error = ProviderError::new(Reason::DeadlineExceeded, "no decision before the caller's deadline");
            self.authenticator.record_failure(self.credentials, &error);
        }
    }
}

impl OpenAuthenticator {
    /// Blocking. Must be called within a runtime.
    pub(crate) fn open(record: &AuthenticatorRecord, context: &Context) -> Result<Self, ProviderError> {
        if record.settings == AuthenticatorRecord::SEALED {
            return Err(sealed());
        }
        let precondition = compile_precondition(&record.precondition)?;
        Ok(Self {
            provider: open_provider(record, context)?,
            is_conditional_list: precondition.is_some()
                && record.is_rule_source()
                && ["list", portcullis_model::auth::ACL_FILE].contains(&record.backend.as_str()),
            precondition,
            timeout: record.timeout,
            max_login_age: login_age::max_age_of(record),
            certificates: CertificateEnd::all_in(&record.settings, &context.secrets_dir),
            public_files: Arc::new(used_files(&record.settings, &context.secrets_dir)),
            scope: ScopeGuard {
                key: record.key.clone(),
                users: Arc::clone(&context.users),
            },
            clock: Arc::clone(&context.clock),
            failed: FailedClients::new(record.key.clone(), Arc::clone(&context.clock)),
            hasher: RandomState::new(),
        })
    }

    async fn authenticate(&self, credentials: &Credentials, followers: u32) -> Result<Verdict, ProviderError> {
        let mut pending = PendingLogin {
            authenticator: self,
            credentials,
            deadline: credentials.deadline.callers().map(Instant::from_std),
        };
        let result = self.decide(credentials, followers).await;
        // The login was not cancelled, so dropping `pending` must record nothing.
        pending.deadline.take();
        match &result {
            Ok(verdict) => self.failed.record_verdict(verdict),
            Err(error) => self.record_failure(credentials, error),
        }
        result
    }

    fn record_failure(&self, credentials: &Credentials, error: &ProviderError) {
        let client = self.provider.client_key(credentials).unwrap_or_else(|| {
            let names = [&credentials.username, &credentials.client_id, &credentials.peer_host];
            self.hasher.hash_one(names.into_iter().find(|name| !name.is_empty()))
        });
        self.failed.record_failure(client, error, &self.provider.health());
    }

    fn applies_to(&self, credentials: &Credentials) -> Result<bool, ProviderError> {
        let Some(precondition) = &self.precondition else {
            return Ok(true);
        };
        precondition.holds(credentials).map_err(|error| {
            let detail = format!("the precondition has no value: {error}");
            ProviderError::new(Reason::PreconditionError, detail)
        })
    }

    async fn ask_for_rules(&self, mut request: SourceRequest) -> Result<SourceReply, ProviderError> {
        if !self.applies_to(&request.client)? {
            return Ok(SourceReply::SKIPPED);
        }
        let client = self
            .hasher
            .hash_one([&request.client.username, &request.client.client_id]);
        let own_deadline = Instant::now().into_std() + self.timeout;
        request.patience.deadline = request.patience.deadline.min(own_deadline);
        // A tenant chooses the names and attributes of its users, so they must not earn it a right.
        let may_allow = !self.is_conditional_list || request.client.namespace.name.is_empty();
        let is_check = request.is_check;
        let mut reply = self.provider.ask_for_rules(request).await;
        if !may_allow && let Ok(SourceReply::ForClient { answer, .. }) = &mut reply {
            *answer = answer.only_denials();
        }
        if is_check {
            return reply;
        }
        match &reply {
            Ok(SourceReply::NeedsTopic) => {}
            Ok(_) => self.failed.record_answer(),
            Err(error) => self.failed.record_failure(client, error, &self.provider.health()),
        }
        reply
    }

    async fn decide(&self, credentials: &Credentials, followers: u32) -> Result<Verdict, ProviderError> {
        let method = &credentials.auth_method;
        // The chain could not check this before the authenticator was open.
        if !method.is_empty() && !self.provider.supports(method) {
            return Ok(Verdict::ignore(Reason::MethodMismatch));
        }
        if !self.applies_to(credentials)? {
            return Ok(Verdict::ignore(Reason::PreconditionFalse));
        }

        let margin = OVERLOAD_MARGIN.min(self.timeout / 10);
        credentials.deadline.begin_step(StepLimit {
            started: Instant::now().into_std(),
            timeout: self.timeout.saturating_sub(margin),
            followers,
        });
        let mut decision = self.provider.authenticate(credentials);
        // Most logins end at once, and need no timer.
        if let Poll::Ready(verdict) = futures_util::poll!(&mut decision) {
            return Ok(self.restrict(verdict?, credentials));
        }
        let verdict = timeout(self.timeout, decision).await.unwrap_or_else(|_| {
            let detail = format!("no decision within {:?}", self.timeout);
            Err(ProviderError::new(self.provider.timeout_reason(), detail))
        })?;
        Ok(self.restrict(verdict, credentials))
    }

    /// Applies the guards that hold for every type of authenticator.
    fn restrict(&self, mut verdict: Verdict, credentials: &Credentials) -> Verdict {
        if let Some(max_age) = self.max_login_age {
            login_age::limit(&mut verdict, max_age, self.clock.now());
        }
        confine(self.scope.restrict(verdict, credentials), &*self.provider, credentials)
    }
}

fn open_provider(record: &AuthenticatorRecord, context: &Context) -> Opened {
    if record.settings == AuthenticatorRecord::WITHHELD {
        return Ok(Arc::new(Withheld::new(record, context.clock.now())));
    }
    check_secret_hosts(&context.secret_hosts, &record.settings).map_err(unavailable)?;
    // Another version of the program can have stored settings that this one refuses.
    let settings = catalog::settings_of(record).map_err(|violations| {
        let violations: Vec<_> = violations.iter().map(Violation::to_string).collect();
        unavailable(violations.join("; "))
    })?;
    settings.open(&record.key, context)
}

type OpenResult = Result<OpenAuthenticator, ProviderError>;

/// An authenticator that is being opened, is open, or could not be opened.
pub(crate) struct Instance {
    opened: SetOnce<OpenResult>,
    /// The secrets that the settings name, as this instance uses them.
    pub(crate) secrets: Mutex<SecretFolder>,
    /// Why the authenticator still uses its old secrets, if they have changed.
    outdated: Mutex<Option<String>>,
    /// The new credentials that the backend has refused while it accepted those of this instance.
    pub(crate) refused: Mutex<Option<RefusedFiles>>,
    since: Timestamp,
    /// How many authenticators are asked if this one fails.
    followers: AtomicU32,
}

impl Instance {
    /// Starts to open an authenticator, unless it is disabled. Must be called within a runtime.
    pub(crate) fn open(record: &AuthenticatorRecord, context: &Context) -> Arc<Self> {
        let since = context.clock.now();
        if !record.enabled {
            let error = ProviderError::new(Reason::Disabled, "the authenticator is disabled");
            return Self::with(Some(Err(error)), context.secrets_dir.clone(), since);
        }
        // This error is not logged: every new node is sealed for a moment, and a node that stays so says why it is not ready.
        if record.settings == AuthenticatorRecord::SEALED {
            return Self::with(Some(Err(sealed())), SecretFolder::default(), since);
        }
        let instance = Self::with(None, context.secrets_dir.clone(), since);
        let opening = Arc::clone(&instance);
        let record = record.clone();
        let mut context = context.clone();
        spawn_blocking(move || {
            let opened = catch_panic(|| {
                context.secrets_dir = context.secrets_dir.holding_all(&record.settings);
                opening.secrets.lock().clone_from(&context.secrets_dir);
                if !context.secrets_dir.changes(&record.settings).credentials.is_empty() {
                    opening.set_outdated(&["the new content is not tested yet".to_owned()]);
                }
                OpenAuthenticator::open(&record, &context)
            });
            if let Err(error) = &opened {
                let AuthenticatorKey { chain, id } = &record.key;
                tracing::error!(%chain, authenticator = %id, %error, "authenticator cannot be opened");
            }
            // No other thread sets the result.
            let _is_first = opening.opened.set(opened);
        });
        instance
    }

    /// An instance that is already open.
    pub(crate) fn opened(authenticator: OpenAuthenticator, since: Timestamp) -> Arc<Self> {
        Self::with(Some(Ok(authenticator)), SecretFolder::default(), since)
    }

    fn with(opened: Option<OpenResult>, secrets: SecretFolder, since: Timestamp) -> Arc<Self> {
        Arc::new(Self {
            opened: SetOnce::new_with(opened),
            secrets: Mutex::new(secrets),
            outdated: Mutex::default(),
            refused: Mutex::default(),
            since,
            followers: AtomicU32::new(0),
        })
    }

    /// Makes a hanging backend leave time for this many other authenticators.
    pub(crate) fn set_followers(&self, followers: u32) {
        self.followers.store(followers, Ordering::Relaxed);
    }

    /// Opens an authenticator with the files that the context holds. Blocks.
    pub(crate) fn open_now(record: &AuthenticatorRecord, context: &Context) -> Arc<Self> {
        let opened = catch_panic(|| OpenAuthenticator::open(record, context));
        Self::with(Some(opened), context.secrets_dir.clone(), context.clock.now())
    }

    pub(crate) fn is_opening(&self) -> bool {
        self.opened.get().is_none()
    }

    /// Why the authenticator could not be opened.
    pub(crate) fn error(&self) -> Option<&ProviderError> {
        self.opened.get()?.as_ref().err()
    }

    /// Sets the reasons why changed files are not in use. Returns whether the instance has only now become outdated.
    pub(crate) fn set_outdated(&self, reasons: &[String]) -> bool {
        let mut outdated = self.outdated.lock();
        let was_current = outdated.take().is_none();
        if reasons.is_empty() {
            return false;
        }
        *outdated = Some(format!(
            "its files have changed, but it still uses their old content, until a restart at most: {}",
            reasons.join("; ")
        ));
        was_current
    }

    pub(crate) fn fails_with_old_files(&self) -> bool {
        let is_outdated = self.outdated.lock().is_some();
        is_outdated && self.health().status.is_faulty()
    }

    fn provider(&self) -> Option<&Arc<dyn Provider>> {
        self.opened.get()?.as_ref().ok().map(|opened| &opened.provider)
    }

    async fn wait_until_open(&self) -> Result<&OpenAuthenticator, ProviderError> {
        let opened = match self.opened.get() {
            Some(opened) => opened,
            None => timeout(OPENING_TIMEOUT, self.opened.wait()).await.map_err(|_| {
                let detail = format!("the authenticator is not open after {OPENING_TIMEOUT:?}");
                // The login stays undecided, because the next authenticator could allow clients that this one denies.
                ProviderError::new(Reason::NotReady, detail)
            })?,
        };
        opened.as_ref().map_err(Clone::clone)
    }
}

fn compile_precondition(text: &str) -> Result<Option<Precondition>, ProviderError> {
    if text.is_empty() {
        return Ok(None);
    }
    let precondition = Precondition::compile(text).map_err(|error| {
        let detail = format!("the precondition cannot be used: {error}");
        ProviderError::new(Reason::PreconditionError, detail)
    })?;
    Ok(Some(precondition))
}

fn sealed() -> ProviderError {
    unavailable("this node cannot read the settings until it has the root key")
}

/// Returns a panic as an error, so that logins do not wait for an authenticator that never opens.
fn catch_panic(open: impl FnOnce() -> OpenResult) -> OpenResult {
    catch_unwind(AssertUnwindSafe(open)).unwrap_or_else(|_| {
        let detail = "opening the authenticator panicked";
        Err(ProviderError::new(Reason::BackendUnavailable, detail))
    })
}

impl Provider for Instance {
    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>> {
        let followers = self.followers.load(Ordering::Relaxed);
        Box::pin(async move { self.wait_until_open().await?.authenticate(credentials, followers).await })
    }

    fn ask_for_rules(&self, request: SourceRequest) -> BoxFuture<'_, Result<SourceReply, ProviderError>> {
        Box::pin(async move {
            let opened = timeout_at(request.patience.deadline.into(), self.wait_until_open()).await;
            let opened =
                opened.map_err(|_| ProviderError::new(Reason::NotReady, "the rule source is not open yet"))??;
            opened.ask_for_rules(request).await
        })
    }

    fn looks_up_namespace(&self) -> bool {
        self.provider().is_some_and(|provider| provider.looks_up_namespace())
    }

    fn name_proof(&self) -> NameProof {
        self.provider()
            .map_or(NameProof::Subject, |provider| provider.name_proof())
    }

    fn on_allowed(&self, credentials: &Credentials, identity: &ClientIdentity) {
        if let Some(provider) = self.provider() {
            provider.on_allowed(credentials, identity);
        }
    }

    /// A file can change without a change of the store.
    fn allows_alike_until(&self) -> Option<Timestamp> {
        if self.secrets.lock().is_in_use {
            return None;
        }
        self.provider()?.allows_alike_until()
    }

    fn passes_on_alike(&self, reason: Reason) -> bool {
        let depends_on_key = matches!(reason, Reason::TokenBadSignature | Reason::TokenUnknownKey);
        if depends_on_key && self.secrets.lock().is_in_use {
            return false;
        }
        self.provider().is_some_and(|provider| provider.passes_on_alike(reason))
    }

    /// While the authenticator is not open yet, assumes that it looks up the user name, or else the client ID.
    fn lookup_name<'a>(&self, credentials: &'a Credentials) -> Option<LookupName<'a>> {
        let Some(opened) = self.opened.get() else {
            let client_id = || LookupName::new(LookupSource::ClientId, &credentials.client_id);
            let name = LookupName::new(LookupSource::Username, &credentials.username).or_else(client_id)?;
            // The guesses with a tenant's key never count for a name outside its namespace.
            let namespace = &credentials.namespace;
            return Some(name.in_namespace(if namespace.is_from_key { &namespace.name } else { "" }));
        };
        let opened = opened.as_ref().ok()?;
        let name = opened.provider.lookup_name(credentials)?;
        if let Some(precondition) = &opened.precondition
            && precondition.holds(credentials) != Ok(true)
        {
            return None;
        }
        Some(name)
    }

    fn name_in_exchange(&self, credentials: &Credentials) -> Option<String> {
        self.provider()?.name_in_exchange(credentials)
    }

    fn presence(&self, name: &LookupName<'_>) -> UserPresence {
        self.provider()
            .map_or(UserPresence::Remote, |provider| provider.presence(name))
    }

    fn authorities(&self) -> Vec<TrustedAuthority> {
        self.provider()
            .map(|provider| provider.authorities())
            .unwrap_or_default()
    }

    /// Returns true until the authenticator is open, so that no method gets a client past it.
    fn supports(&self, auth_method: &str) -> bool {
        self.provider().is_none_or(|provider| provider.supports(auth_method))
    }

    fn health(&self) -> Health {
        let opened = match self.opened.get() {
            Some(Ok(opened)) => opened,
            None => return Health::new(ProviderStatus::Connecting, String::new(), self.since),
            Some(Err(error)) if error.reason == Reason::Disabled => {
                return Health::new(ProviderStatus::Disabled, String::new(), self.since);
            }
            Some(Err(error)) => return Health::new(ProviderStatus::Disconnected, error.to_string(), self.since),
        };
        let mut health = opened.failed.health(opened.provider.health());
        let outdated = self.outdated.lock().clone();
        let expiries = opened
            .certificates
            .iter()
            .filter_map(|end| end.warning(opened.clock.now()));
        for warning in outdated.into_iter().chain(expiries) {
            if !health.error.is_empty() {
                health.error.push_str("; ");
            }
            health.error.push_str(&warning);
        }
        health
    }

    fn refuses_test_request(&self) -> BoxFuture<'_, bool> {
        Box::pin(async {
            match self.provider() {
                Some(provider) => provider.refuses_test_request().await,
                None => false,
            }
        })
    }

    fn test(&self) -> BoxFuture<'_, Result<(), ProviderError>> {
        Box::pin(async { self.wait_until_open().await?.provider.test().await })
    }

    fn usage(&self) -> BackendUsage {
        self.provider().map(|provider| provider.usage()).unwrap_or_default()
    }

    fn purge(&self) {
        if let Some(provider) = self.provider() {
            provider.purge();
        }
    }
}

#[cfg(test)]
mod tests;
