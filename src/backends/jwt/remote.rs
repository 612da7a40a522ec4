//! Keys from a remote key set (JWKS): fetched in the background, and used while the issuer is down.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use portcullis_model::auth::{AuthenticatorKey, Clock, FailureScope, Health, Instant, ProviderError, ProviderStatus};
use portcullis_model::tasks::supervise;
use reqwest::header::{ACCEPT, ETAG, HeaderValue, IF_NONE_MATCH};
use reqwest::redirect::{Action, Attempt, Policy};
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::cache::{CachedKeySet, path_of};
use super::keys::{JwkSet, KeySet, SignatureCheck};
use super::misses::{Miss, Misses};
use super::settings::KeySetSettings;
use super::token::SignedToken;
use crate::Context;
use crate::backend::unavailable;
use crate::http::client::{BodyError, HttpClient};
use crate::http::{client, resolve_headers};
use crate::timeouts::WaitBudget;

/// Longest time that a login waits for a fetch.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest time for a fetch, with DNS and redirects.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay after a failure doubles up to the maximum, or to the refresh interval.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);
const MAX_RESPONSE_SIZE: usize = 256 * 1024;
const MAX_REDIRECTS: usize = 3;

/// The keys of one endpoint. The background task ends when this is dropped.
pub(super) struct RemoteKeys {
    state: watch::Sender<FetchState>,
    misses: Mutex<Misses>,
    clock: Arc<dyn Clock>,
    max_stale: Duration,
    _task: AbortOnDropHandle<()>,
}

/// What logins and the background task share.
struct FetchState {
    current: Option<CurrentKeys>,
    health: Health,
    /// Fetches are numbered from 1. `requested` is the last one that a login has asked for.
    started: u64,
    finished: u64,
    succeeded: u64,
    requested: u64,
}

struct CurrentKeys {
    keys: Arc<KeySet>,
    /// When they were fetched or read from the cache, and their age then. So a correction of the wall clock does not change their age.
    loaded_at: Instant,
    age_when_loaded: Duration,
}

impl RemoteKeys {
    /// Starts to fetch. Must be called within a runtime.
    pub(super) fn open(key: &AuthenticatorKey, settings: KeySetSettings, context: &Context) -> Self {
        let not_fetched = "the key set is not fetched yet";
        let state = watch::Sender::new(FetchState {
            current: None,
            health: Health::new(ProviderStatus::Connecting, not_fetched.to_owned(), context.clock.now()),
            started: 0,
            finished: 0,
            succeeded: 0,
            requested: 1,
        });
        let clock = Arc::clone(&context.clock);
        let max_stale = settings.max_stale();
        let fetcher = Fetcher {
            key: key.clone(),
            cache_path: path_of(&context.cache_dir, key),
            settings,
            context: context.clone(),
            state: state.clone(),
            cached: None,
            remark: String::new(),
        };
        Self {
            state,
            misses: Mutex::default(),
            clock,
            max_stale,
            _task: AbortOnDropHandle::new(tokio::spawn(supervise("key-set", fetcher, Fetcher::run))),
        }
    }

    /// Checks a signature. Waits briefly for newer keys if the current ones do not verify it.
    pub(super) async fn check(
        &self,
        token: &SignedToken<'_>,
        budget: WaitBudget,
    ) -> Result<SignatureCheck, ProviderError> {
        let before = self.check_now(token);
        if let Some((check, _)) = before
            // Shared secrets are never published.
            && (check == SignatureCheck::Valid || token.algorithm.starts_with("HS"))
        {
            return Ok(check);
        }
        let (fetches, is_down) = {
            let state = self.state.borrow();
            (
                (state.started + 1, state.succeeded),
                state.health.status == ProviderStatus::Disconnected,
            )
        };
        let miss = self
            .misses()
            .note(token.key_id.as_deref(), fetches, self.clock.instant());
        let is_new_id = !miss.was_sought && before.is_some_and(|(_, is_unknown_id)| is_unknown_id);
        let limit = tokio::time::Instant::now() + LOGIN_TIMEOUT;
        let limit = budget.end(|| is_down).map_or(limit, |end| end.min(limit));
        // After the limit, the current keys decide.
        let _ = timeout_at(limit, self.wait_for_keys(token, miss, is_new_id)).await;
        let was_sought = miss.was_sought || self.state.borrow().succeeded >= miss.fetch;
        match self.check_now(token).or(before) {
            None => Err(unavailable(format!(
                "no keys to check the token: {}",
                self.health().error
            ))),
            Some((SignatureCheck::Valid, _)) => {
                self.misses().forget(miss);
                Ok(SignatureCheck::Valid)
            }
            Some((_, true)) if !was_sought => Err(self.not_fetched()),
            Some((check, _)) => Ok(check),
        }
    }

    /// Checks with the current keys. The flag tells that no key has the token's id. `None` without usable keys.
    fn check_now(&self, token: &SignedToken<'_>) -> Option<(SignatureCheck, bool)> {
        let current = self.state.borrow().usable_keys(self.clock.instant(), self.max_stale)?;
        let is_unknown_id = token.key_id.as_ref().is_some_and(|id| !current.has_id(id));
        Some((current.check(token), is_unknown_id))
    }

    /// The error for a token whose key the issuer may have published since the last fetch.
    fn not_fetched(&self) -> ProviderError {
        let health = self.health();
        let why = match health.status {
            ProviderStatus::Disconnected => health.error.as_str(),
            _ => "the endpoint is slow, or too many tokens have unknown keys",
        };
        let why = format!("the token's key is unknown, and the key set cannot be fetched now: {why}");
        unavailable(why).about(FailureScope::Login)
    }

    /// Waits for a fetch that is recent enough for the token. Returns at once if there were too many.
    async fn wait_for_keys(&self, token: &SignedToken<'_>, miss: Miss, is_new_id: bool) {
        let mut state = self.state.subscribe();
        let is_recent = |state: &FetchState| state.succeeded >= miss.fetch;
        let (running, is_running) = {
            let state = state.borrow();
            (state.started, state.is_fetching())
        };
        let _ = state
            .wait_for(|state| is_recent(state) || state.finished >= running)
            .await;
        let is_valid = || matches!(self.check_now(token), Some((SignatureCheck::Valid, _)));
        let has_recent_keys = is_recent(&state.borrow());
        if has_recent_keys || is_running && is_valid() {
            return;
        }
        let mut awaited = 0;
        self.state.send_if_modified(|state| {
            let is_on_its_way = state.requested.max(state.started) > running;
            let is_new = !is_on_its_way && self.misses().allow_fetch(is_new_id, self.clock.instant());
            if is_new {
                state.requested = running + 1;
            }
            if is_new || is_on_its_way {
                awaited = running + 1;
            }
            is_new
        });
        let _ = state.wait_for(|state| state.finished >= awaited).await;
    }

    fn misses(&self) -> MutexGuard<'_, Misses> {
        self.misses.lock()
    }

    /// The state of the endpoint, with the age of the keys during an outage.
    pub(super) fn health(&self) -> Health {
        let state = self.state.borrow();
        let now = self.clock.instant();
        let mut health = state.health.clone();
        if health.status == ProviderStatus::Disconnected {
            let max_stale = self.max_stale.as_secs();
            let keys = match &state.current {
                None => "there are no keys".to_owned(),
                Some(current) => {
                    let age = current.age(now).as_secs();
                    let usage = match state.usable_keys(now, self.max_stale) {
                        Some(_) => "are used for up to",
                        None => "are too old, the limit is",
                    };
                    format!("keys fetched {age} s ago {usage} {max_stale} s (`max_stale`)")
                }
            };
            health.error = format!("{}; {keys}", health.error);
        }
        health
    }
}

impl FetchState {
    const fn is_fetching(&self) -> bool {
        self.started > self.finished
    }

    /// The age of the keys matters only while the endpoint fails.
    fn usable_keys(&self, now: Instant, max_stale: Duration) -> Option<Arc<KeySet>> {
        let current = self.current.as_ref()?;
        let is_usable = matches!(self.health.status, ProviderStatus::Connected | ProviderStatus::Failing)
            || current.age(now) <= max_stale;
        is_usable.then(|| Arc::clone(&current.keys))
    }
}

impl CurrentKeys {
    fn age(&self, now: Instant) -> Duration {
        self.age_when_loaded + now.since(self.loaded_at)
    }
}

/// The background task.
#[derive(Clone)]
struct Fetcher {
    key: AuthenticatorKey,
    settings: KeySetSettings,
    context: Context,
    state: watch::Sender<FetchState>,
    cache_path: PathBuf,
    cached: Option<CachedKeySet>,
    /// What operators must know about the last set.
    remark: String,
}

impl Fetcher {
    async fn run(mut self) {
        // After a restart, the keys in memory can be newer than the file. They expire only if the interrupted fetch counts as failed.
        if self.state.borrow().started == 0 {
            self.read_cache().await;
        } else if self.state.borrow().is_fetching() {
            self.report(Err("the last fetch panicked".to_owned()));
        }
        let mut state = self.state.subscribe();
        let mut retry_delay = MIN_RETRY_DELAY;
        loop {
            self.state.send_modify(|state| state.started += 1);
            let result = self.fetch().await;
            let interval = self.settings.refresh_interval();
            let delay = if result.is_ok() {
                retry_delay = MIN_RETRY_DELAY;
                interval
            } else {
                let delay = retry_delay.min(interval);
                retry_delay = MAX_RETRY_DELAY.min(retry_delay * 2);
                delay
            };
            self.report(result);
            // Random, so that nodes do not fetch at the same time.
            let delay =
                delay.mul_f64(0.9 + 0.2 * f64::from(getrandom::u32().unwrap_or_default()) / f64::from(u32::MAX));
            let _ = timeout(delay, state.wait_for(|state| state.requested > state.started)).await;
        }
    }

    /// Uses the cached keys until the first fetch succeeds.
    async fn read_cache(&mut self) {
        let path = self.cache_path.clone();
        let read = spawn_blocking(move || CachedKeySet::read(&path)).await;
        let result = match read.map_err(io::Error::from).flatten() {
            Ok(Some(cached)) if cached.endpoint == self.settings.endpoint => {
                let set = JwkSet::from_keys(cached.keys.clone());
                // The file lacks the ignored keys, so the first fetch must get the whole set.
                set.map(|set| self.replace_keys(set.keys, CachedKeySet { etag: None, ..cached }))
            }
            Ok(_) => Ok(()),
            Err(error) => Err(error.to_string()),
        };
        if let Err(error) = result {
            let AuthenticatorKey { chain, id } = &self.key;
            tracing::warn!(%chain, authenticator = %id, error, "cannot read the cached key set");
        }
    }

    fn replace_keys(&mut self, keys: KeySet, cached: CachedKeySet) {
        let clock = &self.context.clock;
        let current = CurrentKeys {
            keys: Arc::new(keys),
            loaded_at: clock.instant(),
            age_when_loaded: Duration::from_millis(clock.now().0.saturating_sub(cached.fetched_at.0)),
        };
        self.cached = Some(cached);
        self.state.send_modify(|state| state.current = Some(current));
    }

    async fn fetch(&mut self) -> Result<(), String> {
        let settings = self.settings.clone();
        let secrets_dir = self.context.secrets_dir.clone();
        // Reads certificates and secret headers.
        let request = spawn_blocking(move || build_request(&settings, &secrets_dir)).await;
        let request = request.map_err(|error| error.to_string())??;
        let etag = self.cached.as_ref().and_then(|cached| cached.etag.as_deref());
        let response = send(request, etag).await?;
        let fetched_at = self.context.clock.now();
        if let Some((body, etag)) = response {
            let set = JwkSet::parse(&body)?;
            let remark = set.remark();
            if !remark.is_empty() && remark != self.remark {
                let AuthenticatorKey { chain, id } = &self.key;
                tracing::warn!(%chain, authenticator = %id, why = remark, "ignoring keys of the key set");
            }
            self.remark = remark;
            let cached = CachedKeySet {
                endpoint: self.settings.endpoint.clone(),
                fetched_at,
                etag,
                keys: set.jwks,
            };
            self.replace_keys(set.keys, cached);
        } else if let Some(cached) = &mut self.cached {
            cached.fetched_at = fetched_at;
            let loaded_at = self.context.clock.instant();
            self.state.send_modify(|state| {
                if let Some(current) = &mut state.current {
                    (current.loaded_at, current.age_when_loaded) = (loaded_at, Duration::ZERO);
                }
            });
        }
        self.write_cache().await;
        Ok(())
    }

    async fn write_cache(&self) {
        let path = self.cache_path.clone();
        let cached = self.cached.clone();
        let written = spawn_blocking(move || cached.map_or(Ok(()), |cached| cached.write(&path))).await;
        // Only a restart during an outage needs the file.
        if let Err(error) = written.map_err(io::Error::from).flatten() {
            let AuthenticatorKey { chain, id } = &self.key;
            tracing::warn!(%chain, authenticator = %id, %error, "cannot write the cached key set");
        }
    }

    /// Updates the status, and wakes waiting logins.
    fn report(&self, result: Result<(), String>) {
        let before = self.state.borrow().health.clone();
        let now = self.context.clock.now();
        let AuthenticatorKey { chain, id } = &self.key;
        let has_keys = self.cached.as_ref().is_some_and(|cached| !cached.keys.is_empty());
        let (status, error, last_success) = match result {
            Ok(()) if has_keys => (ProviderStatus::Connected, self.remark.clone(), Some(now)),
            Ok(()) => (ProviderStatus::Failing, self.remark.clone(), Some(now)),
            Err(error) => (ProviderStatus::Disconnected, error, before.last_success),
        };
        let is_changed = status != before.status;
        if is_changed && status == ProviderStatus::Connected {
            tracing::info!(%chain, authenticator = %id, "key set available");
        } else if is_changed && status == ProviderStatus::Disconnected {
            tracing::warn!(%chain, authenticator = %id, error, "key set unavailable");
        }
        let health = Health {
            status,
            error,
            since: if is_changed { now } else { before.since },
            last_success,
            probed_at: Some(now),
        };
        self.state.send_modify(|state| {
            state.finished += 1;
            if status != ProviderStatus::Disconnected {
                state.succeeded = state.finished;
            }
            state.health = health;
        });
    }
}

/// Reads files, so it must not run on an async thread.
fn build_request(settings: &KeySetSettings, secrets_dir: &Path) -> Result<RequestBuilder, String> {
    let url = client::parse_url(&settings.endpoint)?;
    let mut headers = resolve_headers(&settings.header_sources, secrets_dir)?;
    headers.entry(ACCEPT).or_insert(HeaderValue::from_static(client::JSON));
    let client = HttpClient::new(url, headers, &settings.ssl(), &settings.proxy, secrets_dir, |builder| {
        builder
            .timeout(FETCH_TIMEOUT)
            .redirect(Policy::custom(follow_on_same_host))
    })?;
    Ok(client.request(Method::GET))
}

fn follow_on_same_host(attempt: Attempt<'_>) -> Action {
    let first = attempt.previous().first().map(Url::origin);
    if first != Some(attempt.url().origin()) {
        attempt.error("the endpoint redirects to another host")
    } else if attempt.previous().len() > MAX_REDIRECTS {
        attempt.error("the endpoint redirects too often")
    } else {
        attempt.follow()
    }
}

/// Returns the key set and its ETag. `None` if it has not changed. Errors contain neither headers nor response data.
async fn send(mut request: RequestBuilder, etag: Option<&str>) -> Result<Option<(Vec<u8>, Option<String>)>, String> {
    if let Some(etag) = etag {
        request = request.header(IF_NONE_MATCH, etag);
    }
    let response = request.send().await.map_err(describe)?;
    match response.status() {
        StatusCode::NOT_MODIFIED if etag.is_some() => return Ok(None),
        StatusCode::OK => {}
        other => return Err(format!("the endpoint returned status {}", other.as_u16())),
    }
    let etag = response.headers().get(ETAG).and_then(|etag| etag.to_str().ok());
    let etag = etag.filter(|etag| etag.len() <= 1024).map(str::to_owned);
    let body = client::read_body(response, MAX_RESPONSE_SIZE)
        .await
        .map_err(|error| match error {
            BodyError::TooLong(_) => "the key set is larger than 256 KiB".to_owned(),
            BodyError::Broken(error) => describe(error),
        })?;
    Ok(Some((body, etag)))
}

fn describe(error: reqwest::Error) -> String {
    if error.is_timeout() {
        return format!("the endpoint did not respond within {FETCH_TIMEOUT:?}");
    }
    client::describe(error)
}
