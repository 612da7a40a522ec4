//! Circuit breaker and health of one backend.
//!
//! The breaker opens only if the backend cannot be reached: if several probes in a row do not reach it, or if the lookups of several
//! different clients in a row get no response in time. A response, whatever it says, concerns one login alone. So no client can lock out
//! others.
//!
//! If probes cannot reach the backend, only a probe closes the breaker again. A server that accepts connections but does not respond to
//! lookups looks healthy to probes, so single lookups test it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{Clock, Health, Instant, ProviderError, ProviderStatus, Reason};
use tokio::sync::Notify;

/// Probes in a row that do not reach the backend, after which the breaker opens.
const PROBES_TO_OPEN: u32 = 2;
/// Different clients in a row without a response, after which the breaker opens.
const CLIENTS_TO_OPEN: usize = 3;
/// While the breaker is open although probes reach the backend, one lookup per interval tests it.
const TRIAL_INTERVAL: Duration = Duration::from_secs(1);
/// A lookup that is cancelled sooner says nothing about the backend.
const MIN_WAIT: Duration = Duration::from_secs(1);

pub(super) struct Breaker {
    state: Mutex<BreakerState>,
    clock: Arc<dyn Clock>,
    lookup_timeout: Duration,
    /// Asks for a probe before its time.
    pub(super) probe_early: Notify,
}

struct BreakerState {
    health: Health,
    /// The status when the last probe ended.
    probed_status: ProviderStatus,
    /// Probes in a row that did not reach the backend.
    failed_probes: u32,
    /// Different clients without a response since the backend last responded. No more than are needed to open the breaker.
    timed_out_clients: Vec<u64>,
    last_timeout: Instant,
    last_response: Option<Instant>,
    last_started: Instant,
}

/// A running lookup. If it is dropped before [`Self::finish`], the client got no response.
pub(super) struct RunningLookup<'a> {
    breaker: &'a Breaker,
    client: u64,
    started: Instant,
    pub(super) timeout: Duration,
    is_finished: bool,
}

impl RunningLookup<'_> {
    pub(super) fn finish(mut self, error: Option<&ProviderError>) {
        self.is_finished = true;
        let breaker = self.breaker;
        match error.map(|error| error.reason) {
            None => {
                let mut state = breaker.state.lock();
                state.health.last_success = Some(breaker.clock.now());
                breaker.record_response(&mut state);
            }
            Some(Reason::BackendBadResponse) => breaker.record_response(&mut breaker.state.lock()),
            Some(Reason::BackendTimeout) => breaker.record_timeout(&self),
            // A probe finds out whether the backend is unavailable to everyone.
            Some(_) => breaker.probe_early.notify_one(),
        }
    }
}

impl Drop for RunningLookup<'_> {
    fn drop(&mut self) {
        if self.is_finished {
            return;
        }
        let waited = self.breaker.clock.instant().since(self.started);
        if waited >= MIN_WAIT.min(self.timeout) {
            self.breaker.record_timeout(self);
        } else {
            self.breaker.probe_early.notify_one();
        }
    }
}

impl Breaker {
    pub(super) fn new(clock: Arc<dyn Clock>, lookup_timeout: Duration) -> Self {
        let now = clock.instant();
        Self {
            state: Mutex::new(BreakerState {
                health: Health::new(ProviderStatus::Connecting, String::new(), clock.now()),
                probed_status: ProviderStatus::Connecting,
                failed_probes: 0,
                timed_out_clients: Vec::new(),
                last_timeout: now,
                last_response: None,
                last_started: now,
            }),
            clock,
            lookup_timeout,
            probe_early: Notify::new(),
        }
    }

    /// Fails while the breaker is open, unless a trial is due.
    pub(super) fn check(&self) -> Result<(), ProviderError> {
        self.state.lock().check(self.clock.instant())
    }

    /// Like [`Self::check`], for a lookup that runs now. A trial gets half the time, so that the next authenticator of the chain can still
    /// decide.
    pub(super) fn start(&self, client: u64) -> Result<RunningLookup<'_>, ProviderError> {
        let now = self.clock.instant();
        let mut state = self.state.lock();
        state.check(now)?;
        state.last_started = now;
        Ok(RunningLookup {
            breaker: self,
            client,
            started: now,
            timeout: if state.is_open() {
                self.lookup_timeout / 2
            } else {
                self.lookup_timeout
            },
            is_finished: false,
        })
    }

    /// Records the result of a probe. Returns the health if its status has changed since the last probe.
    pub(super) fn record_probe(&self, result: Result<(), ProviderError>) -> Option<Health> {
        let now = self.clock.instant();
        let mut state = self.state.lock();
        state.health.probed_at = Some(self.clock.now());
        let is_unreachable = |error: &ProviderError| error.reason != Reason::BackendBadResponse;
        if result.as_ref().is_err_and(is_unreachable) {
            state.failed_probes = state.failed_probes.saturating_add(1);
        } else {
            // A server can accept connections and not respond to lookups. So a probe closes the breaker only after an outage,
            // or if the last timeout is long ago.
            let is_back = state.failed_probes > 0;
            let is_long_ago = now.since(state.last_timeout) > self.lookup_timeout + 2 * TRIAL_INTERVAL;
            if is_back || is_long_ago {
                state.timed_out_clients.clear();
            }
            state.failed_probes = 0;
        }

        match result {
            Ok(()) if state.is_open() => {}
            Ok(()) => {
                state.health.last_success = Some(self.clock.now());
                self.set_status(&mut state, ProviderStatus::Connected, "");
            }
            Err(error) if error.is_health_check && !state.is_open() => {
                self.set_status(&mut state, ProviderStatus::Connected, &error.detail);
            }
            Err(error) => self.set_status(&mut state, ProviderStatus::Disconnected, &error.detail),
        }

        let has_changed = state.health.status != state.probed_status;
        state.probed_status = state.health.status;
        has_changed.then(|| state.health.clone())
    }

    /// Whether the breaker is open, or a lookup of this client has timed out and the backend has not responded since.
    pub(super) fn is_silent_for(&self, client: u64) -> bool {
        let state = self.state.lock();
        state.is_open() || state.timed_out_clients.contains(&client)
    }

    pub(super) fn health(&self) -> Health {
        self.state.lock().health.clone()
    }

    fn record_response(&self, state: &mut BreakerState) {
        let was_open = state.is_open();
        state.failed_probes = 0;
        state.timed_out_clients.clear();
        state.last_response = Some(self.clock.instant());
        if was_open {
            self.set_status(state, ProviderStatus::Connected, "");
        }
    }

    fn record_timeout(&self, lookup: &RunningLookup<'_>) {
        self.probe_early.notify_one();
        let now = self.clock.instant();
        let mut state = self.state.lock();
        // The backend has responded to another lookup since.
        if state.last_response.is_some_and(|response| lookup.started <= response) {
            return;
        }
        state.last_timeout = now;
        if state.timed_out_clients.len() < CLIENTS_TO_OPEN && !state.timed_out_clients.contains(&lookup.client) {
            state.timed_out_clients.push(lookup.client);
        }
        if state.is_open() {
            let why = format!("no response within {:.1?}", now.since(lookup.started));
            self.set_status(&mut state, ProviderStatus::Disconnected, &why);
        }
    }

    fn set_status(&self, state: &mut BreakerState, status: ProviderStatus, error: &str) {
        if state.health.status != status {
            state.health.since = self.clock.now();
        }
        state.health.status = status;
        error.clone_into(&mut state.health.error);
    }
}

impl BreakerState {
    const fn is_unreachable(&self) -> bool {
        self.failed_probes >= PROBES_TO_OPEN
    }

    const fn is_open(&self) -> bool {
        self.is_unreachable() || self.timed_out_clients.len() >= CLIENTS_TO_OPEN
    }

    fn check(&self, now: Instant) -> Result<(), ProviderError> {
        let is_trial_due = !self.is_unreachable() && now.since(self.last_started) >= TRIAL_INTERVAL;
        if self.is_open() && !is_trial_due {
            let why = format!("not asked, because the backend is unavailable: {}", self.health.error);
            return Err(ProviderError::new(Reason::BackendUnavailable, why));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use portcullis_model::auth::{ProviderError, ProviderStatus, Reason, TestClock, Timestamp};

    use super::{Breaker, CLIENTS_TO_OPEN, PROBES_TO_OPEN, TRIAL_INTERVAL};

    const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

    fn breaker() -> (Arc<TestClock>, Breaker) {
        let clock = Arc::new(TestClock::at(5000));
        (Arc::clone(&clock), Breaker::new(clock, LOOKUP_TIMEOUT))
    }

    fn refused() -> ProviderError {
        ProviderError::new(Reason::BackendUnavailable, "connection refused")
    }

    fn finish(breaker: &Breaker, client: u64, reason: Option<Reason>) {
        let error = reason.map(|reason| ProviderError::new(reason, ""));
        breaker.start(client).unwrap().finish(error.as_ref());
    }

    /// Runs lookups of different clients that get no response, until the breaker opens.
    fn open_by_timeouts(breaker: &Breaker) {
        for client in 1.. {
            finish(breaker, client, Some(Reason::BackendTimeout));
            if breaker.check().is_err() {
                assert_eq!(client, CLIENTS_TO_OPEN as u64);
                return;
            }
        }
    }

    #[test]
    fn errors_of_one_client_do_not_open_it() {
        let (clock, breaker) = breaker();
        for reason in Reason::ALL {
            for _ in 0..10 {
                finish(&breaker, 1, Some(*reason));
                drop(breaker.start(1));
                let lookup = breaker.start(1);
                clock.advance(LOOKUP_TIMEOUT);
                drop(lookup);
            }
            assert!(breaker.check().is_ok(), "{reason}");
        }
    }

    #[test]
    fn timeouts_of_several_clients_open_it_unless_there_is_a_response_in_between() {
        let (clock, breaker) = breaker();
        for response in [None, Some(Reason::BackendBadResponse)] {
            for client in 1..CLIENTS_TO_OPEN as u64 {
                finish(&breaker, client, Some(Reason::BackendTimeout));
            }
            finish(&breaker, 1, response);
            clock.advance(Duration::from_secs(1));
        }
        open_by_timeouts(&breaker);
        let error = breaker.check().unwrap_err();
        assert_eq!(error.reason, Reason::BackendUnavailable);
        assert!(error.detail.contains("no response within"), "{error}");
        assert_eq!(breaker.health().status, ProviderStatus::Disconnected);
    }

    #[test]
    fn timeouts_do_not_count_if_the_backend_has_responded_to_a_later_lookup() {
        let (clock, breaker) = breaker();
        let early: Vec<_> = (2..10).map(|client| breaker.start(client)).collect();
        clock.advance(Duration::from_secs(1));
        finish(&breaker, 1, None);
        clock.advance(LOOKUP_TIMEOUT);
        drop(early);
        assert!(breaker.check().is_ok());
        open_by_timeouts(&breaker);
    }

    #[test]
    fn while_it_is_open_single_lookups_test_the_backend_and_a_response_closes_it() {
        let (clock, breaker) = breaker();
        open_by_timeouts(&breaker);
        clock.advance(TRIAL_INTERVAL);
        let trial = breaker.start(8).unwrap();
        assert_eq!(trial.timeout, LOOKUP_TIMEOUT / 2);
        assert!(breaker.start(9).is_err(), "one lookup is enough");
        clock.advance(TRIAL_INTERVAL);
        finish(&breaker, 9, None);
        assert_eq!(breaker.start(9).unwrap().timeout, LOOKUP_TIMEOUT);
        assert_eq!(breaker.health().status, ProviderStatus::Connected);
    }

    #[test]
    fn failed_probes_open_it_and_a_successful_one_closes_it() {
        let (clock, breaker) = breaker();
        for _ in 1..PROBES_TO_OPEN {
            breaker.record_probe(Err(refused()));
            assert!(breaker.check().is_ok());
        }
        breaker.record_probe(Err(refused()));
        assert!(breaker.check().unwrap_err().detail.contains("connection refused"));
        clock.advance(10 * TRIAL_INTERVAL);
        assert!(breaker.check().is_err(), "a lookup has tested the backend");
        breaker.record_probe(Ok(()));
        assert!(breaker.check().is_ok());
    }

    #[test]
    fn a_backend_that_accepts_connections_but_does_not_respond_keeps_it_open() {
        let (clock, breaker) = breaker();
        open_by_timeouts(&breaker);
        breaker.record_probe(Ok(()));
        assert!(breaker.check().is_err());
        assert_eq!(breaker.health().status, ProviderStatus::Disconnected);
        // Without any lookup, a probe has to do.
        clock.advance(2 * LOOKUP_TIMEOUT);
        breaker.record_probe(Ok(()));
        assert_eq!(breaker.health().status, ProviderStatus::Connected);
    }

    #[test]
    fn a_failed_health_check_is_shown_but_does_not_open_it() {
        let (_, breaker) = breaker();
        for _ in 0..10 {
            breaker.record_probe(Err(ProviderError::health_check("status 503")));
        }
        let health = breaker.health();
        assert_eq!(
            (health.status, &*health.error),
            (ProviderStatus::Connected, "status 503")
        );
        assert!(breaker.check().is_ok());
    }

    #[test]
    fn a_bad_response_to_a_probe_is_shown_but_does_not_open_it() {
        let (_, breaker) = breaker();
        for _ in 0..10 {
            let error = ProviderError::new(Reason::BackendBadResponse, "permission denied for table users");
            breaker.record_probe(Err(error));
        }
        assert_eq!(breaker.health().status, ProviderStatus::Disconnected);
        assert!(breaker.check().is_ok());
    }

    #[test]
    fn each_change_of_the_status_is_returned_once() {
        let (clock, breaker) = breaker();
        assert_eq!(breaker.health().status, ProviderStatus::Connecting);
        let health = breaker.record_probe(Err(refused())).unwrap();
        assert_eq!(health.status, ProviderStatus::Disconnected);
        assert_eq!((health.since, health.last_success), (Timestamp(5000), None));
        clock.advance(Duration::from_secs(1));
        assert!(breaker.record_probe(Err(refused())).is_none());
        let health = breaker.health();
        assert_eq!(
            (health.since, health.probed_at),
            (Timestamp(5000), Some(Timestamp(6000)))
        );
        assert!(breaker.record_probe(Ok(())).is_some());
        open_by_timeouts(&breaker);
        assert!(breaker.record_probe(Ok(())).is_some(), "it has opened since");
    }
}
