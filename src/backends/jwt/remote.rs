//! Keys from a remote key set (JWKS): fetched in the background, and used while the issuer is down.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use reqwest::header::{ACCEPT, ETAG, HeaderValue, IF_NONE_MATCH};
use reqwest::redirect::{Action, Attempt, Policy};
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::cache::{CachedKeySet, path_of};
use super::keys::{JwkSet, KeySet, SignatureCheck};
use super::settings::KeySetSettings;
use super::token::SignedToken;
use crate::auth::{AuthenticatorKey, Clock, Health, Instant, ProviderError, ProviderStatus};
use crate::backends::Context;
use crate::backends::backend::unavailable;
use crate::backends::http::client::{self, BodyError, HttpClient};
use crate::backends::http::resolve_headers;

/// Minimum time between fetches for unknown key ids, because clients can send any id.
const MIN_REQUEST_INTERVAL: Duration = Duration::from_secs(30);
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
    requested: u64,
    last_request: Option<Instant>,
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
            requested: 1,
            last_request: None,
        });
        let (clock, max_stale) = (Arc::clone(&context.clock), settings.max_stale());
        let fetcher = Fetcher {
            key: key.clone(),
            cache_path: path_of(&context.cache_dir, key),
            settings,
            context: context.clone(),
            state: state.clone(),
            cached: None,
            ignored: Vec::new(),
        };
        Self {
            state,
            clock,
            max_stale,
            _task: AbortOnDropHandle::new(tokio::spawn(fetcher.run())),
        }
    }

    /// Checks a signature. Waits briefly for newer keys if the token's key is unknown.
    pub(super) async fn check(&self, token: &SignedToken<'_>) -> Result<SignatureCheck, ProviderError> {
        let mut result = self.check_now(token);
        if result.is_none_or(|(_, is_final)| !is_final) {
            self.wait_for_fetch().await;
            result = self.check_now(token).or(result);
        }
        let check = result.map(|(check, _)| check);
        check.ok_or_else(|| unavailable(format!("no keys to check the token: {}", self.health().error)))
    }

    /// Checks with the current keys. The flag tells that newer keys would not change the result. `None` without usable keys.
    fn check_now(&self, token: &SignedToken<'_>) -> Option<(SignatureCheck, bool)> {
        let current = self.state.borrow().usable_keys(self.clock.instant(), self.max_stale)?;
        let check = current.check(token);
        let is_known = token.key_id.as_ref().is_none_or(|id| current.has_id(id));
        // Shared secrets are never published.
        let is_final = check == SignatureCheck::Valid || is_known || token.algorithm.starts_with("HS");
        Some((check, is_final))
    }

    /// Waits for the current fetch, or for a new one. Returns at once if the last one is too recent.
    async fn wait_for_fetch(&self) {
        let now = self.clock.instant();
        self.state.send_if_modified(|state| {
            let is_allowed = state
                .last_request
                .is_none_or(|last| now.since(last) >= MIN_REQUEST_INTERVAL);
            let is_new = is_allowed && state.requested <= state.finished;
            if is_new {
                // The current fetch can have started before the issuer published the key.
                state.requested = state.started + 1;
                state.last_request = Some(now);
            }
            is_new
        });
        let mut state = self.state.subscribe();
        let awaited = {
            let state = state.borrow();
            state.requested.max(state.started)
        };
        // After the timeout, the current keys decide.
        let _ = timeout(LOGIN_TIMEOUT, state.wait_for(|state| state.finished >= awaited)).await;
    }

    /// The state of the endpoint, with the age of the keys during an outage.
    pub(super) fn health(&self) -> Health {
        let (state, now) = (self.state.borrow(), self.clock.instant());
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
    /// The age of the keys matters only while the endpoint fails.
    fn usable_keys(&self, now: Instant, max_stale: Duration) -> Option<Arc<KeySet>> {
        let current = self.current.as_ref()?;
        let is_usable = self.health.status == ProviderStatus::Connected || current.age(now) <= max_stale;
        is_usable.then(|| Arc::clone(&current.keys))
    }
}

impl CurrentKeys {
    fn age(&self, now: Instant) -> Duration {
        self.age_when_loaded + now.since(self.loaded_at)
    }
}

/// The background task.
struct Fetcher {
    key: AuthenticatorKey,
    settings: KeySetSettings,
    context: Context,
    state: watch::Sender<FetchState>,
    cache_path: PathBuf,
    cached: Option<CachedKeySet>,
    /// Why keys of the last set were ignored.
    ignored: Vec<String>,
}

impl Fetcher {
    async fn run(mut self) {
        self.read_cache().await;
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
                set.map(|set| self.replace_keys(set.keys, cached))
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
        let (settings, secrets_dir) = (self.settings.clone(), self.context.secrets_dir.clone());
        // Reads certificates and secret headers.
        let request = spawn_blocking(move || build_request(&settings, &secrets_dir)).await;
        let request = request.map_err(|error| error.to_string())??;
        let etag = self.cached.as_ref().and_then(|cached| cached.etag.as_deref());
        let response = send(request, etag).await?;
        let fetched_at = self.context.clock.now();
        if let Some((body, etag)) = response {
            let set = JwkSet::parse(&body)?;
            let has_new_keys = self.cached.as_ref().is_none_or(|cached| cached.keys != set.jwks);
            if !set.ignored.is_empty() && (has_new_keys || set.ignored != self.ignored) {
                let AuthenticatorKey { chain, id } = &self.key;
                tracing::warn!(%chain, authenticator = %id, why = set.ignored.join("; "), "ignoring keys of the key set");
            }
            self.ignored = set.ignored;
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
        let (path, cached) = (self.cache_path.clone(), self.cached.clone());
        let written = spawn_blocking(move || cached.map_or(Ok(()), |cached| cached.write(&path))).await;
        // Only a restart during an outage needs the file.
        if let Err(error) = written.map_err(io::Error::from).flatten() {
            let AuthenticatorKey { chain, id } = &self.key;
            tracing::warn!(%chain, authenticator = %id, %error, "cannot write the cached key set");
        }
    }

    /// Updates the status, and wakes waiting logins.
    fn report(&self, result: Result<(), String>) {
        let (before, now) = (self.state.borrow().health.clone(), self.context.clock.now());
        let AuthenticatorKey { chain, id } = &self.key;
        let (status, error, last_success) = match result {
            Ok(()) => (ProviderStatus::Connected, String::new(), Some(now)),
            Err(error) => (ProviderStatus::Disconnected, error, before.last_success),
        };
        let is_changed = status != before.status;
        if is_changed && error.is_empty() {
            tracing::info!(%chain, authenticator = %id, "key set available");
        } else if is_changed {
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
            state.health = health;
        });
    }
}

/// Reads files, so it must not run on an async thread.
fn build_request(settings: &KeySetSettings, secrets_dir: &Path) -> Result<RequestBuilder, String> {
    let url = client::parse_url(&settings.endpoint)?;
    let mut headers = resolve_headers(&settings.header_sources, secrets_dir)?;
    headers.entry(ACCEPT).or_insert(HeaderValue::from_static(client::JSON));
    let (ssl, proxy) = (settings.ssl(), Default::default());
    let client = HttpClient::new(url, headers, (&ssl, &proxy), secrets_dir, |builder| {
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
    if !client::is_json(response.headers()) {
        return Err("the endpoint did not return JSON (`content-type`)".to_owned());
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
