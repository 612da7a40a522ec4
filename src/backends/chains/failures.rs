//! Notices that an authenticator fails for many clients although its backend can be reached.
//!
//! This only changes the status. Logins continue to reach the backend, so no client can lock out others.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{
    AuthenticatorKey, Clock, FailureScope, Health, Instant, ProviderError, ProviderStatus, Reason, Timestamp, Verdict,
};

/// Different clients that fail in a row, after which the status is `Failing`.
const CLIENTS_TO_FAIL: usize = 5;
/// Failures are forgotten after this time without another one.
const MEMORY: Duration = Duration::from_secs(15 * 60);

/// The clients for which one authenticator has failed since it last decided a login.
pub(crate) struct FailedClients {
    key: AuthenticatorKey,
    clock: Arc<dyn Clock>,
    /// Whether `streak` is set. Logins read this flag, so they take no lock while nothing fails.
    has_streak: AtomicBool,
    streak: Mutex<Option<Streak>>,
}

struct Streak {
    /// The hashes of the clients, at most [`CLIENTS_TO_FAIL`].
    clients: Vec<u64>,
    started_at: Timestamp,
    last_error: ProviderError,
    last_failed_at: Timestamp,
    /// The same time on the monotonic clock.
    last_failed_instant: Instant,
}

impl FailedClients {
    pub(crate) fn new(key: AuthenticatorKey, clock: Arc<dyn Clock>) -> Self {
        Self {
            key,
            clock,
            has_streak: AtomicBool::new(false),
            streak: Mutex::default(),
        }
    }

    /// Ends the streak if the verdict shows that the authenticator works.
    pub(crate) fn record_verdict(&self, verdict: &Verdict) {
        self.end_streak_if(|streak| match verdict {
            // A lookup that finds nothing does not show that records can be read.
            Verdict::Ignore(rejection) => {
                rejection.reason == Reason::UnknownUser && streak.last_error.scope != FailureScope::Record
            }
            Verdict::Allow(_) | Verdict::Deny(_) | Verdict::Continue(_) => true,
        });
    }

    /// Ends the streak, because a rule source has answered.
    pub(crate) fn record_answer(&self) {
        self.end_streak_if(|_| true);
    }

    fn end_streak_if(&self, has_ended: impl FnOnce(&mut Streak) -> bool) {
        if !self.has_streak.load(Ordering::Relaxed) {
            return;
        }
        let mut streak = self.streak.lock();
        let ended = streak.take_if(has_ended);
        self.has_streak.store(streak.is_some(), Ordering::Relaxed);
        if ended.is_some_and(|ended| ended.is_long()) {
            let AuthenticatorKey { chain, id } = &self.key;
            tracing::info!(%chain, authenticator = %id, "authenticator no longer failing");
        }
    }

    /// `backend` is the health that the provider reports.
    pub(crate) fn record_failure(&self, client: u64, error: &ProviderError, backend: &Health) {
        let is_of_node = error.reason.is_undecided() && error.reason != Reason::DeadlineExceeded;
        if is_of_node || error.scope == FailureScope::Login {
            return;
        }
        let now = self.clock.now();
        let instant = self.clock.instant();
        let mut guard = self.streak.lock();
        let before = guard.take().filter(|streak| streak.is_current(backend, instant));
        if !explains_status(error, backend) {
            return;
        }

        let started_at = before.as_ref().map_or(now, |streak| streak.started_at);
        let mut clients = before.map(|streak| streak.clients).unwrap_or_default();
        if clients.len() < CLIENTS_TO_FAIL && !clients.contains(&client) {
            clients.push(client);
            if clients.len() == CLIENTS_TO_FAIL {
                let AuthenticatorKey { chain, id } = &self.key;
                tracing::warn!(%chain, authenticator = %id, %error, "authenticator failing");
            }
        }
        *guard = Some(Streak {
            clients,
            started_at,
            last_error: error.clone(),
            last_failed_at: now,
            last_failed_instant: instant,
        });
        self.has_streak.store(true, Ordering::Relaxed);
    }

    /// The health that the provider reports, or `Failing` with the last error.
    pub(crate) fn health(&self, backend: Health) -> Health {
        let streak = self.streak.lock();
        let now = self.clock.instant();
        let failing = streak.as_ref().filter(|streak| {
            streak.is_long() && streak.is_current(&backend, now) && explains_status(&streak.last_error, &backend)
        });
        let Some(streak) = failing else {
            return backend;
        };
        let mut error = streak.last_error.detail.clone();
        if !error.contains(&backend.error) {
            error = format!("{error}; {}", backend.error);
        }
        Health {
            status: ProviderStatus::Failing,
            error,
            since: streak.started_at,
            ..backend
        }
    }
}

/// Returns false for the errors of an outage that the status already shows.
fn explains_status(error: &ProviderError, backend: &Health) -> bool {
    backend.status == ProviderStatus::Connected
        || matches!(error.reason, Reason::BackendBadResponse | Reason::PreconditionError)
}

impl Streak {
    const fn is_long(&self) -> bool {
        self.clients.len() >= CLIENTS_TO_FAIL
    }

    /// Returns false if the last failure is old, or if the backend has come back since.
    fn is_current(&self, backend: &Health, now: Instant) -> bool {
        let is_back = backend.status == ProviderStatus::Connected && backend.since > self.last_failed_at;
        !is_back && now.since(self.last_failed_instant) < MEMORY
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::TestClock;

    use super::*;
    use crate::testing::key;

    const UP: Health = Health::connected(Timestamp(0));

    fn failing(error: &ProviderError) -> (Arc<TestClock>, FailedClients) {
        let clock = Arc::new(TestClock::at(1000));
        let failed = FailedClients::new(key(), clock.clone());
        (0..5).for_each(|client| failed.record_failure(client, error, &UP));
        (clock, failed)
    }

    fn bad_response() -> ProviderError {
        ProviderError::new(Reason::BackendBadResponse, "permission denied")
    }

    #[test]
    fn five_different_clients_in_a_row_make_it_fail_and_one_verdict_ends_that() {
        let (_, failed) = failing(&bad_response());
        let health = failed.health(UP);
        assert_eq!(health.status, ProviderStatus::Failing);
        assert_eq!((&*health.error, health.since), ("permission denied", Timestamp(1000)));
        failed.record_verdict(&Verdict::deny(Reason::BadUsernameOrPassword));
        (0..100).for_each(|login| failed.record_failure(login % 4, &bad_response(), &UP));
        assert_eq!(failed.health(UP), UP);
    }

    #[test]
    fn skipped_clients_prove_nothing_and_unknown_ones_nothing_about_records() {
        for (scope, reason, expected) in [
            (
                FailureScope::Backend,
                Reason::MissingCredential,
                ProviderStatus::Failing,
            ),
            (FailureScope::Backend, Reason::UnknownUser, ProviderStatus::Connected),
            (FailureScope::Record, Reason::UnknownUser, ProviderStatus::Failing),
        ] {
            let (_, failed) = failing(&bad_response().about(scope));
            failed.record_verdict(&Verdict::ignore(reason));
            assert_eq!(failed.health(UP).status, expected, "{scope:?} {reason}");
        }
    }

    #[test]
    fn an_overload_and_errors_that_clients_can_cause_do_not_count() {
        let overloaded = ProviderError::new(Reason::Overloaded, "");
        for error in [overloaded, bad_response().about(FailureScope::Login)] {
            assert_eq!(failing(&error).1.health(UP), UP);
        }
    }

    #[test]
    fn an_outage_is_shown_as_such_and_ends_with_the_return_of_the_backend() {
        let down = Health::new(ProviderStatus::Disconnected, "refused".to_owned(), Timestamp(1000));
        let (_, failed) = failing(&ProviderError::new(Reason::BackendUnavailable, "refused"));
        assert_eq!(failed.health(down.clone()), down);
        let back = Health::connected(Timestamp(1001));
        assert_eq!(failed.health(back.clone()), back);
        // A server that responds with errors is not down, whatever the probe says.
        let health = failing(&bad_response()).1.health(down);
        assert_eq!(
            (health.status, &*health.error),
            (ProviderStatus::Failing, "permission denied; refused")
        );
    }

    #[test]
    fn old_failures_are_forgotten() {
        let (clock, failed) = failing(&bad_response());
        clock.advance(MEMORY);
        assert_eq!(failed.health(UP), UP);
        failed.record_failure(9, &bad_response(), &UP);
        assert_eq!(failed.health(UP), UP);
    }
}
