//! The background task that fetches a remote key set, and saves it for the next start.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use portcullis_model::auth::{AuthenticatorKey, Health, ProviderStatus};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::cache::{CachedKeySet, path_of};
use super::download::{Download, FetchedSet};
use super::fetch_state::{CurrentKeys, FetchState};
use super::keys::{JwkSet, KeySet};
use super::settings::KeySetSettings;
use crate::Context;
use crate::connections::discovery::is_same_issuer;

/// The delay after a failure doubles up to the maximum, or to the refresh interval.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// The background task.
#[derive(Clone)]
pub(super) struct Fetcher {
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
    pub(super) fn new(
        key: &AuthenticatorKey,
        settings: KeySetSettings,
        context: &Context,
        state: watch::Sender<FetchState>,
    ) -> Self {
        Self {
            key: key.clone(),
            settings,
            context: context.clone(),
            state,
            cache_path: path_of(&context.cache_dir, key),
            cached: None,
            remark: String::new(),
        }
    }

    pub(super) async fn run(mut self) {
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
            let delay = with_jitter(delay);
            let _ = timeout(delay, state.wait_for(|state| state.requested > state.started)).await;
        }
    }

    /// Uses the cached keys until the first fetch succeeds.
    async fn read_cache(&mut self) {
        let path = self.cache_path.clone();
        let read = spawn_blocking(move || CachedKeySet::read(&path)).await;
        let result = match read.map_err(io::Error::from).flatten() {
            Ok(Some(cached)) if self.is_for_these_settings(&cached) => {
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

    /// The keys of an earlier issuer must not count, also if the endpoint has stayed.
    fn is_for_these_settings(&self, cached: &CachedKeySet) -> bool {
        let accepted = self.settings.accepted_issuers();
        let is_accepted = |issuer: &str| accepted.iter().any(|one| is_same_issuer(one, issuer));
        cached.endpoint == self.settings.endpoint && cached.issuer.as_deref().is_none_or(is_accepted)
    }

    fn replace_keys(&mut self, keys: KeySet, cached: CachedKeySet) {
        let clock = &self.context.clock;
        let current = CurrentKeys {
            keys: Arc::new(keys),
            issuer: cached.issuer.as_deref().map(Arc::from),
            loaded_at: clock.instant(),
            age_when_loaded: Duration::from_millis(clock.now().0.saturating_sub(cached.fetched_at.0)),
        };
        self.cached = Some(cached);
        self.state.send_modify(|state| state.current = Some(current));
    }

    async fn fetch(&mut self) -> Result<(), String> {
        let download = Download {
            settings: &self.settings,
            secrets_dir: &self.context.secrets_dir,
            last: self.cached.as_ref(),
        };
        match download.run().await? {
            Some(fetched) => self.use_set(fetched),
            None => self.confirm_keys(),
        }
        self.write_cache().await;
        Ok(())
    }

    fn use_set(&mut self, fetched: FetchedSet) {
        let FetchedSet { set, etag, issuer } = fetched;
        let fetched_at = self.context.clock.now();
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
            issuer,
        };
        self.replace_keys(set.keys, cached);
    }

    /// Resets the age of keys that the endpoint has reported as unchanged.
    fn confirm_keys(&mut self) {
        let Some(cached) = &mut self.cached else {
            return;
        };
        cached.fetched_at = self.context.clock.now();
        let loaded_at = self.context.clock.instant();
        self.state.send_modify(|state| {
            if let Some(current) = &mut state.current {
                current.loaded_at = loaded_at;
                current.age_when_loaded = Duration::ZERO;
            }
        });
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
        let status = match &result {
            Ok(()) if has_keys => ProviderStatus::Connected,
            Ok(()) => ProviderStatus::Failing,
            Err(_) => ProviderStatus::Disconnected,
        };
        let last_success = if result.is_ok() { Some(now) } else { before.last_success };
        let error = match result {
            Ok(()) => self.remark.clone(),
            Err(error) => error,
        };

        let is_trial = self.context.is_trial && last_success.is_none();
        let is_changed = status != before.status;
        if is_changed && status == ProviderStatus::Connected {
            tracing::info!(%chain, authenticator = %id, "key set available");
        } else if is_changed && status == ProviderStatus::Disconnected && !is_trial {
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

/// Varies a delay by up to a tenth, so that nodes do not fetch at the same time.
fn with_jitter(delay: Duration) -> Duration {
    let random = f64::from(getrandom::u32().unwrap_or_default()) / f64::from(u32::MAX);
    delay.mul_f64(0.9 + 0.2 * random)
}
