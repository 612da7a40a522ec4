//! Keys from a remote key set (JWKS): fetched in the background, and used while the issuer is down.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{AuthenticatorKey, Clock, FailureScope, Health, ProviderError, ProviderStatus};
use portcullis_model::tasks::supervise;
use tokio::sync::watch;
use tokio::time::timeout_at;
use tokio_util::task::AbortOnDropHandle;

use super::fetch_state::FetchState;
use super::fetcher::Fetcher;
use super::keys::SignatureCheck;
use super::misses::{Miss, Misses};
use super::settings::KeySetSettings;
use super::token::SignedToken;
use crate::Context;
use crate::backend::unavailable;
use crate::settings::timeouts::WaitBudget;

/// Longest time that a login waits for a fetch.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The keys of one endpoint. The background task ends when this is dropped.
pub(super) struct RemoteKeys {
    state: watch::Sender<FetchState>,
    misses: Mutex<Misses>,
    clock: Arc<dyn Clock>,
    max_stale: Duration,
    _task: AbortOnDropHandle<()>,
}

/// What the current keys say about a token.
#[derive(Clone, Copy)]
struct KeyCheck {
    signature: SignatureCheck,
    /// The token names a key id that no current key has.
    is_unknown_id: bool,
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
        let fetcher = Fetcher::new(key, settings, context, state.clone());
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
        if let Some(KeyCheck { signature, .. }) = before {
            // Shared secrets are never published, so a fetch cannot help.
            let needs_secret = token.algorithm.starts_with("HS");
            if signature == SignatureCheck::Valid || needs_secret {
                return Ok(signature);
            }
        }

        let fetches = self.state.borrow().numbers();
        let is_down = self.state.borrow().health.status == ProviderStatus::Disconnected;
        let miss = self
            .misses
            .lock()
            .note(token.key_id.as_deref(), fetches, self.clock.instant());
        let is_new_id = !miss.was_sought && before.is_some_and(|check| check.is_unknown_id);
        let limit = tokio::time::Instant::now() + LOGIN_TIMEOUT;
        let limit = budget.end(|| is_down).map_or(limit, |end| end.min(limit));
        // After the limit, the current keys decide.
        let _ = timeout_at(limit, self.wait_for_keys(token, miss, is_new_id)).await;

        let was_sought = miss.was_sought || self.state.borrow().succeeded >= miss.fetch;
        let Some(check) = self.check_now(token).or(before) else {
            let why = format!("no keys to check the token: {}", self.health().error);
            return Err(unavailable(why));
        };
        if check.signature == SignatureCheck::Valid {
            self.misses.lock().forget(miss);
        } else if check.is_unknown_id && !was_sought {
            return Err(self.not_fetched());
        }
        Ok(check.signature)
    }

    /// The issuer whose discovery document has named the current keys.
    pub(super) fn issuer(&self) -> Option<Arc<str>> {
        self.state.borrow().current.as_ref()?.issuer.clone()
    }

    /// Checks with the current keys. Returns `None` if there are no usable keys.
    fn check_now(&self, token: &SignedToken<'_>) -> Option<KeyCheck> {
        let current = self.state.borrow().usable_keys(self.clock.instant(), self.max_stale)?;
        Some(KeyCheck {
            signature: current.check(token),
            is_unknown_id: token.key_id.as_ref().is_some_and(|id| !current.has_id(id)),
        })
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
        let fetches = state.borrow().numbers();
        let _ = state
            .wait_for(|state| is_recent(state) || state.finished >= fetches.started)
            .await;
        if is_recent(&state.borrow()) {
            return;
        }
        // A fetch that began before the token arrived can still have brought its key.
        let was_fetching = fetches.started > fetches.finished;
        if was_fetching
            && let Some(check) = self.check_now(token)
            && check.signature == SignatureCheck::Valid
        {
            return;
        }

        if self.request_fetch(fetches.upcoming(), is_new_id) {
            let _ = state.wait_for(|state| state.finished >= fetches.upcoming()).await;
        }
    }

    /// Asks the background task for the fetch with this number. Returns false if there were too many fetches.
    fn request_fetch(&self, number: u64, is_new_id: bool) -> bool {
        let mut is_on_its_way = false;
        let has_requested = self.state.send_if_modified(|state| {
            is_on_its_way = state.requested.max(state.started) >= number;
            if is_on_its_way || !self.misses.lock().allow_fetch(is_new_id, self.clock.instant()) {
                return false;
            }
            state.requested = number;
            true
        });
        is_on_its_way || has_requested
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
