//! Keeps the OAuth 2.0 access token of an authenticator, and renews it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::ProviderError;
use reqwest::header::HeaderValue;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use super::oauth2::{IssuedToken, TokenEndpoint};
use crate::backend::unavailable;

/// When a token without `expires_in` is renewed.
const DEFAULT_RENEWAL: Duration = Duration::from_secs(15);
/// No token is used for longer, whatever its `expires_in`.
const MAX_LIFETIME: Duration = Duration::from_secs(86_400);
/// Minimum time between fetches after an error or a refusal, because any client can make the server respond with 401.
const MIN_FETCH_INTERVAL: Duration = Duration::from_secs(1);

/// The value of the `authorization` header.
type Authorization = Result<HeaderValue, ProviderError>;

/// Access tokens of one authenticator. Logins wait for a fetch only if there is no valid token.
pub(super) struct TokenSource {
    shared: Arc<SharedTokens>,
}

struct SharedTokens {
    endpoint: TokenEndpoint,
    state: Mutex<TokenState>,
    /// A fetch holds this lock, so that only one runs at a time.
    fetching: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
struct TokenState {
    token: Option<AccessToken>,
    /// Why and when the last fetch failed.
    failure: Option<FailedFetch>,
    /// When a refusal last caused a fetch.
    replaced_at: Option<Instant>,
}

struct FailedFetch {
    error: ProviderError,
    at: Instant,
}

struct AccessToken {
    authorization: HeaderValue,
    renew_at: Instant,
    expires_at: Instant,
}

impl TokenState {
    fn valid_token(&self) -> Option<&AccessToken> {
        self.token.as_ref().filter(|token| Instant::now() < token.expires_at)
    }

    fn recent_error(&self) -> Option<ProviderError> {
        let failure = self.failure.as_ref()?;
        if failure.at.elapsed() >= MIN_FETCH_INTERVAL {
            return None;
        }
        Some(failure.error.clone())
    }
}

impl TokenSource {
    pub(super) fn new(endpoint: TokenEndpoint) -> Self {
        Self {
            shared: Arc::new(SharedTokens {
                endpoint,
                state: Mutex::default(),
                fetching: Arc::default(),
            }),
        }
    }

    /// A token that has not expired. After three quarters of its lifetime, the next one is fetched in the background.
    pub(super) async fn authorization(&self) -> Authorization {
        if let Some(authorization) = self.current() {
            return Ok(authorization);
        }
        let turn = Arc::clone(&self.shared.fetching).lock_owned().await;
        // Another fetch can have ended during the wait.
        if let Some(authorization) = self.current() {
            return Ok(authorization);
        }
        let recent_error = self.shared.state.lock().recent_error();
        if let Some(error) = recent_error {
            return Err(error);
        }
        self.fetch(turn).await
    }

    /// The token to use after the server has responded with 401. A token that has just replaced another is not replaced again.
    pub(super) async fn replacement(&self, refused: &HeaderValue) -> Authorization {
        let turn = Arc::clone(&self.shared.fetching).lock_owned().await;
        {
            let mut state = self.shared.state.lock();
            if let Some(newer) = state.valid_token().filter(|token| token.authorization != *refused) {
                return Ok(newer.authorization.clone());
            }
            if let Some(error) = state.recent_error() {
                return Err(error);
            }
            if state.replaced_at.is_some_and(|at| at.elapsed() < MIN_FETCH_INTERVAL) {
                return Ok(refused.clone());
            }
            state.replaced_at = Some(Instant::now());
        }
        self.fetch(turn).await
    }

    fn current(&self) -> Option<HeaderValue> {
        let state = self.shared.state.lock();
        let token = state.valid_token()?;
        let is_due = token.renew_at <= Instant::now() && state.recent_error().is_none();
        if is_due && let Ok(turn) = Arc::clone(&self.shared.fetching).try_lock_owned() {
            tokio::spawn(Arc::clone(&self.shared).fetch(turn));
        }
        Some(token.authorization.clone())
    }

    /// Fetches in a task, so that a login with a short deadline does not cancel the fetch.
    async fn fetch(&self, turn: OwnedMutexGuard<()>) -> Authorization {
        let fetched = tokio::spawn(Arc::clone(&self.shared).fetch(turn)).await;
        fetched.unwrap_or_else(|_| Err(unavailable("fetching an access token panicked")))
    }
}

impl SharedTokens {
    async fn fetch(self: Arc<Self>, _turn: OwnedMutexGuard<()>) -> Authorization {
        let fetched = self.endpoint.fetch().await;
        let mut state = self.state.lock();
        let now = Instant::now();
        match fetched {
            Ok(IssuedToken {
                authorization,
                lifetime,
            }) => {
                let lifetime = lifetime.map(|lifetime| lifetime.clamp(MIN_FETCH_INTERVAL, MAX_LIFETIME));
                state.failure = None;
                state.token = Some(AccessToken {
                    authorization: authorization.clone(),
                    renew_at: now + lifetime.map_or(DEFAULT_RENEWAL, |lifetime| lifetime * 3 / 4),
                    expires_at: now + lifetime.unwrap_or(MAX_LIFETIME),
                });
                Ok(authorization)
            }
            Err(why) => {
                let error = unavailable(format!("cannot fetch an access token: {why}"));
                state.failure = Some(FailedFetch {
                    error: error.clone(),
                    at: now,
                });
                Err(error)
            }
        }
    }
}
