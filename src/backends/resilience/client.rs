//! Client of one backend: each lookup passes the cache, the circuit breaker and the limits.

use std::borrow::Cow;
use std::future::Future;
use std::hash::{BuildHasher as _, RandomState};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use portcullis_model::auth::{
    AuthenticatorKey, BackendUsage, Credentials, Deadline, Health, LookupName, LookupSource, NAMESPACE_ATTRIBUTE,
    Phase, ProviderError, ProviderStatus, Reason,
};
use portcullis_model::tasks::supervise;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::breaker::Breaker;
use super::cache::{AnswerCache, CachedResult, LookupOutput, with_jitter};
use super::late_answers::LateAnswers;
use super::limiter::{LookupCounts, LookupLimiter, LookupPermit};
use super::settings::{LookupTimeout, OnMissingValue, RemoteSettings};
use crate::Context;
use crate::backend::unavailable;
use crate::lookups::template::Placeholder;
use crate::settings::timeouts::WaitBudget;

/// Interval of probes while the backend is unavailable.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum interval of probes that failed lookups cause.
const MIN_PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// If a login has less time than this, its lookup continues after the login has ended.
/// Otherwise the breaker could not tell a hanging backend from a short deadline.
const SHORT_WAIT: Duration = Duration::from_secs(2);

/// Looks clients up in a backend. [`BackendClient`] drops lookups that take too long. The connection of a dropped lookup must be closed, or
/// its late response would be taken for that of the next lookup.
pub(crate) trait Lookup: Send + Sync + 'static {
    type Output: LookupOutput;

    /// The placeholders of the settings. The output depends on no other values of a client.
    fn inputs(&self) -> Vec<Placeholder>;

    /// Looks a client up. Errors: `BackendUnavailable` if the backend cannot be reached or fails for every client, `BackendTimeout` if
    /// it does not respond in time, `BackendBadResponse` for all others. The trace of the client may get names, but no values.
    fn look_up<'a>(
        &'a self,
        credentials: &'a Credentials,
    ) -> impl Future<Output = Result<Self::Output, ProviderError>> + Send + 'a;

    /// Checks without a login that the backend can be reached and queried. Errors are those of [`Self::look_up`]: a
    /// `BackendBadResponse` is shown as the status, but lookups continue. The error of an optional health check is only shown.
    fn probe(&self) -> impl Future<Output = Result<(), ProviderError>> + Send + '_;

    /// Looks a made-up client up, unless [`Self::probe`] does. Runs only when an operator asks for a test or a diagnosis.
    /// The error of a health check is only a warning.
    fn test(&self) -> impl Future<Output = Result<(), ProviderError>> + Send + '_ {
        async { Ok(()) }
    }

    /// Whether an HTTP service answers a request about a made-up client with status 401 or 403.
    fn refuses_test_request(&self) -> impl Future<Output = bool> + Send + '_ {
        async { false }
    }
}

/// Client of one backend. Dropping it stops its probes.
pub(crate) struct BackendClient<L: Lookup> {
    backend: Arc<SharedBackend<L>>,
    limiter: LookupLimiter,
    /// Limits the lookups that may outlast their login to half of the pool.
    detached: Arc<Semaphore>,
    pub(crate) cache: AnswerCache<L::Output>,
    late_answers: LateAnswers<L::Output>,
    inputs: Vec<Placeholder>,
    /// Whether clients without one of the inputs are skipped.
    skip_if_missing: bool,
    hasher: RandomState,
    _probes: AbortOnDropHandle<()>,
}

/// What lookups and probes share.
struct SharedBackend<L> {
    lookup: L,
    breaker: Breaker,
    lookup_timeout: Duration,
    probe_timeout: Duration,
    probe_interval: Duration,
    is_trial: bool,
}

impl<L: Lookup> SharedBackend<L> {
    /// Runs a lookup until the deadline, and tells the breaker how it ended.
    async fn ask(
        &self,
        client: u64,
        credentials: &Credentials,
        deadline: Instant,
        timeout_reason: Reason,
    ) -> Result<L::Output, ProviderError> {
        // The breaker may have opened while the login was in the queue.
        let running = self.breaker.start(client)?;
        let now = Instant::now();
        let result = timeout_at(deadline.min(now + running.timeout), self.lookup.look_up(credentials)).await;
        let result = result.map_err(|_| no_response(timeout_reason, now))?;
        running.finish(result.as_ref().err());
        result
    }
}

fn no_response(reason: Reason, since: Instant) -> ProviderError {
    ProviderError::new(reason, format!("no response within {:.1?}", since.elapsed()))
}

impl<L: Lookup> BackendClient<L> {
    /// Starts to probe the backend. Must be called within a runtime.
    pub(crate) fn open(
        key: &AuthenticatorKey,
        lookup: L,
        settings: &RemoteSettings,
        timeout: LookupTimeout,
        context: &Context,
    ) -> Result<Self, ProviderError> {
        let runtime = tokio::runtime::Handle::try_current().map_err(|error| unavailable(error.to_string()))?;
        let inputs = lookup.inputs();
        // A login that has ended by its age must not find the answer that has admitted it.
        let longest_use = settings.max_login_age.map_or(Duration::MAX, |age| *age / 2);
        let cache = AnswerCache::new(&settings.cache, longest_use, inputs.clone())?;
        let backend = Arc::new(SharedBackend {
            lookup,
            breaker: Breaker::new(Arc::clone(&context.clock), *timeout),
            lookup_timeout: *timeout,
            probe_timeout: *settings.connect_timeout + *timeout,
            probe_interval: *settings.probe_interval,
            is_trial: context.is_trial,
        });
        let state = (key.clone(), Arc::clone(&backend));
        let probes = supervise("backend-probes", state, |(key, backend)| probe(key, backend));
        Ok(Self {
            cache,
            late_answers: LateAnswers::new(),
            limiter: LookupLimiter::new(settings.pool_size, settings.max_waiting),
            detached: Arc::new(Semaphore::new(settings.pool_size / 2)),
            inputs,
            skip_if_missing: settings.on_missing_value == OnMissingValue::Skip,
            hasher: RandomState::new(),
            _probes: AbortOnDropHandle::new(runtime.spawn(probes)),
            backend,
        })
    }

    /// A placeholder for which the client has no value, if the settings say to skip such clients.
    pub(crate) fn missing_value(&self, credentials: &Credentials) -> Option<&Placeholder> {
        if !self.skip_if_missing {
            return None;
        }
        self.inputs
            .iter()
            .find(|input| !input.is_of_access() && input.value(credentials).is_none())
    }

    /// Looks a client up, or returns the cached result. A lookup is repeated if an operator has purged the cache meanwhile.
    pub(crate) async fn look_up(&self, credentials: &Credentials) -> Result<CachedResult<L::Output>, ProviderError> {
        if self.cache.is_enabled() && self.inputs.contains(&Placeholder::Password) {
            credentials.standing.mark_compared();
        }
        let is_given_up = || {
            let end = credentials.deadline.given_up_at();
            end.map(|end| end <= Instant::now().into_std())
        };
        let late_key = || self.cache.key_with_password(credentials);
        if is_given_up() == Some(false)
            && let Some(output) = self.late_answers.take(late_key)
        {
            return Ok(CachedResult {
                output,
                is_cached: false,
            });
        }
        loop {
            let purges = self.cache.purge_count();
            let lookup = pin!(self.look_up_uncached(credentials));
            let result = self.cache.get_or_look_up(credentials, lookup).await?;
            // The key is made before the check, so that no later purge can come between them.
            let key = (is_given_up() == Some(true) && !result.is_cached).then(late_key);
            if self.cache.purge_count() != purges {
                continue;
            }
            if let Some(key) = key {
                self.late_answers.keep(key, &result.output);
            }
            if result.is_cached {
                credentials.trace.note(|| "answered from the cache".to_owned());
            }
            return Ok(result);
        }
    }

    /// Looks a client up again, because its cached result may be outdated.
    pub(crate) async fn refresh(&self, credentials: &Credentials) -> Result<CachedResult<L::Output>, ProviderError> {
        self.cache.remove(credentials).await;
        self.look_up(credentials).await
    }

    pub(crate) async fn look_up_uncached(&self, credentials: &Credentials) -> Result<L::Output, ProviderError> {
        let breaker = &self.backend.breaker;
        breaker.check()?;
        let client = self.client_hash(credentials);
        let started = Instant::now();
        let deadline = started + self.backend.lookup_timeout;
        // The queue ends before the authenticator's timeout, so that the login is undecided and not passed on to the next authenticator.
        let queue_deadline = credentials
            .deadline
            .of_work()
            .map_or(deadline, |end| deadline.min(end.into()));
        let permit = self.wait_in_queue(client, credentials, started, queue_deadline).await?;

        let _asking = credentials.trace.time(Phase::Backend);
        let now = Instant::now();
        let budget = WaitBudget::of(credentials);
        let share_end = budget.end(|| breaker.is_silent_for(client));
        let within_share = |end: Instant| share_end.map_or(end, |share_end| share_end.min(end));
        // If the queue took most of the time, this node is overloaded; the backend is not at fault.
        if now - started > within_share(queue_deadline).saturating_duration_since(now) {
            let lookup = self
                .backend
                .ask(client, credentials, queue_deadline, Reason::Overloaded);
            return lookup.await;
        }

        let end = within_share(deadline);
        let login_end = budget.callers_deadline().map_or(end, |callers| callers.min(end));
        let is_short = login_end < deadline.min(now + SHORT_WAIT);
        if is_short && let Ok(place) = Arc::clone(&self.detached).try_acquire_owned() {
            let task = self.spawn_lookup(client, credentials, deadline, permit, place);
            return match timeout_at(end, task).await {
                Ok(Ok(result)) => result,
                Ok(Err(_)) => Err(unavailable("the lookup panicked")),
                Err(_) => Err(no_response(Reason::BackendTimeout, now)),
            };
        }
        self.backend.ask(client, credentials, end, Reason::BackendTimeout).await
    }

    async fn wait_in_queue(
        &self,
        client: u64,
        credentials: &Credentials,
        started: Instant,
        deadline: Instant,
    ) -> Result<LookupPermit, ProviderError> {
        let _queued = credentials.trace.time(Phase::Queued);
        let acquire = async {
            match credentials.deadline.given_up_at() {
                Some(end) => Box::pin(self.limiter.acquire_awaited_until(client, end.into())).await,
                None => self.limiter.acquire_in_time(client, deadline).await,
            }
        };
        let Ok(permit) = timeout_at(deadline, acquire).await else {
            let why = format!("no free connection (`pool_size`) within {:.1?}", started.elapsed());
            return Err(ProviderError::new(Reason::Overloaded, why));
        };
        permit
    }

    /// Waits until a lookup may begin for which nobody waits. The permit must be kept until its end.
    pub(crate) async fn background_turn(&self) -> Option<OwnedSemaphorePermit> {
        self.limiter.background_turn().await
    }

    /// Starts a lookup that continues until its own deadline, even if its login ends first.
    fn spawn_lookup(
        &self,
        client: u64,
        credentials: &Credentials,
        deadline: Instant,
        permit: LookupPermit,
        detached_place: OwnedSemaphorePermit,
    ) -> JoinHandle<Result<L::Output, ProviderError>> {
        let backend = Arc::clone(&self.backend);
        let mut credentials = credentials.clone();
        credentials.deadline = Deadline::default();
        tokio::spawn(async move {
            let _permit = permit;
            let _detached_place = detached_place;
            backend
                .ask(client, &credentials, deadline, Reason::BackendTimeout)
                .await
        })
    }

    /// Identifies a client by user name or client ID, or by all inputs except the password.
    fn client_hash(&self, credentials: &Credentials) -> u64 {
        let names = [Placeholder::Username, Placeholder::ClientId];
        let mut names = names.iter().filter(|name| self.inputs.contains(name));
        if let Some(name) = names.find_map(|name| name.value(credentials)) {
            return self.hasher.hash_one(name);
        }
        self.lookup_key(credentials)
    }

    /// The first name of the client that the lookup uses. `None` if it uses none, so that the password is a token.
    pub(crate) fn lookup_name<'a>(&self, credentials: &'a Credentials) -> Option<LookupName<'a>> {
        let names = [
            (Placeholder::Username, LookupSource::Username, &credentials.username),
            (Placeholder::ClientId, LookupSource::ClientId, &credentials.client_id),
            (
                Placeholder::CertCommonName,
                LookupSource::Certificate,
                &credentials.cert_common_name,
            ),
            (
                Placeholder::CertSubject,
                LookupSource::Certificate,
                &credentials.cert_subject,
            ),
        ];
        let mut used = names.into_iter().filter(|(input, ..)| self.inputs.contains(input));
        let name = used.find_map(|(_, kind, name)| LookupName::new(kind, name))?;
        Some(name.in_namespace(self.lookup_namespace(credentials)))
    }

    /// The namespace in which wrong passwords count. A namespace that cannot change which user is found must not earn further guesses.
    pub(crate) fn lookup_namespace<'a>(&self, credentials: &'a Credentials) -> Cow<'a, str> {
        let namespace = &credentials.namespace;
        let is_attribute =
            |input: &Placeholder| matches!(input, Placeholder::ClientAttr(name) if name == NAMESPACE_ATTRIBUTE);
        if namespace.is_from_key || self.looks_up_namespace() {
            return Cow::Borrowed(&namespace.name);
        }
        match credentials.client_attrs.get(NAMESPACE_ATTRIBUTE) {
            Some(attribute) if self.inputs.iter().any(is_attribute) => Cow::Borrowed(attribute),
            _ => Cow::Borrowed(""),
        }
    }

    pub(crate) fn looks_up_namespace(&self) -> bool {
        self.inputs.contains(&Placeholder::Namespace)
    }

    pub(crate) fn looks_up_username(&self) -> bool {
        self.inputs.contains(&Placeholder::Username)
    }

    /// A hash of all inputs except the password.
    pub(crate) fn lookup_key(&self, credentials: &Credentials) -> u64 {
        let others = self
            .inputs
            .iter()
            .filter(|input| **input != Placeholder::Password && !input.is_of_access());
        let others: Vec<_> = others.map(|input| input.value(credentials)).collect();
        self.hasher.hash_one(others)
    }

    /// Identifies a client. `None` if the lookup uses none of its values.
    pub(crate) fn client_key(&self, credentials: &Credentials) -> Option<u64> {
        let has_identity = self.inputs.iter().any(|input| *input != Placeholder::Password);
        has_identity.then(|| self.client_hash(credentials))
    }

    pub(crate) async fn test(&self) -> Result<(), ProviderError> {
        self.backend.lookup.test().await
    }

    pub(crate) async fn refuses_test_request(&self) -> bool {
        self.backend.lookup.refuses_test_request().await
    }

    pub(crate) fn health(&self) -> Health {
        self.backend.breaker.health()
    }

    pub(crate) fn usage(&self) -> BackendUsage {
        let LookupCounts { running, waiting } = self.limiter.usage();
        BackendUsage {
            asking: running as u64,
            waiting: waiting as u64,
            cache: self.cache.usage(),
        }
    }

    pub(crate) fn purge(&self) {
        self.cache.purge();
    }
}

/// Probes a backend regularly, and after failed lookups.
#[expect(clippy::disallowed_methods, reason = "backoff between probes")]
async fn probe<L: Lookup>(key: AuthenticatorKey, backend: Arc<SharedBackend<L>>) {
    let AuthenticatorKey { chain, id } = key;
    let SharedBackend {
        breaker, probe_timeout, ..
    } = &*backend;
    let mut is_trial = backend.is_trial;
    loop {
        let result = timeout(*probe_timeout, backend.lookup.probe()).await;
        let result = result.unwrap_or_else(|_| {
            let why = format!("no response to a probe within {probe_timeout:?}");
            Err(ProviderError::new(Reason::BackendTimeout, why))
        });
        match breaker.record_probe(result) {
            Some(health) if health.status == ProviderStatus::Connected => {
                is_trial = false;
                tracing::info!(%chain, authenticator = %id, "backend available");
            }
            Some(_) if is_trial => {}
            Some(Health { error, .. }) => {
                tracing::warn!(%chain, authenticator = %id, error, "backend unavailable");
            }
            None => {}
        }

        sleep(MIN_PROBE_INTERVAL).await;
        let health = breaker.health();
        let is_healthy = health.status == ProviderStatus::Connected && health.error.is_empty();
        let interval = if is_healthy {
            backend.probe_interval
        } else {
            RETRY_INTERVAL
        };
        let rest = with_jitter(interval.saturating_sub(MIN_PROBE_INTERVAL));
        let _elapsed = timeout(rest, breaker.probe_early.notified()).await;
    }
}

#[cfg(test)]
mod tests;
