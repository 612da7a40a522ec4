//! Tests of the timeouts and the queue of a backend that does not respond.

use std::future::pending;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use portcullis_model::auth::{Credentials, Deadline, ProviderError, Reason, StepLimit, TestClock};
use tokio::time::Instant;

use super::{BackendClient, Lookup, LookupOutput, LookupTimeout, RemoteSettings};
use crate::lookups::template::Placeholder;
use crate::testing::{context, key};

/// The default timeout of a lookup.
const TIMEOUT: Duration = Duration::from_secs(5);

impl LookupOutput for () {
    fn is_negative(&self) -> bool {
        false
    }
}

/// Accepts connections and does not respond to lookups.
struct Silent;

impl Lookup for Silent {
    type Output = ();

    fn inputs(&self) -> Vec<Placeholder> {
        vec![Placeholder::Username]
    }

    async fn look_up(&self, _credentials: &Credentials) -> Result<(), ProviderError> {
        pending().await
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        Ok(())
    }
}

fn silent(pool_size: usize, max_waiting: usize) -> (Arc<TestClock>, BackendClient<Silent>) {
    let clock = Arc::new(TestClock::at(0));
    let settings = RemoteSettings {
        pool_size,
        max_waiting,
        ..RemoteSettings::default()
    };
    let context = context(&clock, Path::new(""));
    let client = BackendClient::open(&key(), Silent, &settings, LookupTimeout::default(), &context).unwrap();
    (clock, client)
}

async fn error_of(client: &BackendClient<Silent>, username: &str) -> ProviderError {
    error_by(client, username, Deadline::default()).await
}

async fn error_by(client: &BackendClient<Silent>, username: &str, deadline: Deadline) -> ProviderError {
    let credentials = Credentials {
        username: username.to_owned(),
        deadline,
        ..Credentials::default()
    };
    client.look_up(&credentials).await.err().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_trial_leaves_time_for_the_next_authenticator() {
    let (clock, client) = silent(8, 8);
    let first = join_all(["ann", "bob", "cid"].map(|name| error_of(&client, name)));
    // The second future is polled after the first, when all three lookups run.
    let (errors, ()) = tokio::join!(first, async { clock.advance(TIMEOUT) });
    assert!(errors.iter().all(|error| error.reason == Reason::BackendTimeout));
    let started = Instant::now();
    let error = error_of(&client, "dan").await;
    assert_eq!(error.reason, Reason::BackendTimeout, "{error}");
    assert!(started.elapsed() < TIMEOUT * 3 / 4, "{:?}", started.elapsed());
    assert_eq!(error_of(&client, "eve").await.reason, Reason::BackendUnavailable);
}

/// The error of a login with this deadline and one more authenticator. `None` if the deadline passes.
async fn reason_within(client: &BackendClient<Silent>, username: &str, wait: Duration) -> Option<Reason> {
    let started = Instant::now().into_std();
    let deadline = Deadline::at(started + wait);
    deadline.begin_step(StepLimit {
        started,
        timeout: 2 * TIMEOUT,
        followers: 1,
    });
    let error = tokio::time::timeout(wait, error_by(client, username, deadline)).await;
    // A login that is undecided at its deadline has not passed the backend either.
    let is_late = Instant::now().into_std() >= started + wait;
    let reason = error.ok().map(|error| error.reason);
    reason.filter(|reason| !(is_late && reason.is_undecided()))
}

#[tokio::test(start_paused = true)]
async fn the_first_login_at_a_hanging_backend_leaves_time_for_the_next_authenticator() {
    for (callers, expected) in [(4000, 3000), (1000, 750)] {
        let (_, client) = silent(8, 8);
        let started = Instant::now();
        let reason = reason_within(&client, "ann", Duration::from_millis(callers)).await;
        assert_eq!(reason, Some(Reason::BackendTimeout));
        assert_eq!(started.elapsed(), Duration::from_millis(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_deadline_passes_a_backend_only_after_it_has_missed_its_own_timeout() {
    let (clock, client) = silent(8, 8);
    let short = Duration::from_millis(250);
    for _ in 0..10 {
        assert_eq!(reason_within(&client, "ann", short).await, None);
    }
    assert_eq!(client.usage().asking, 4, "half of the pool stays free");
    clock.advance(TIMEOUT);
    #[expect(clippy::disallowed_methods, reason = "the clock of the runtime is paused")]
    tokio::time::sleep(TIMEOUT).await;
    assert_eq!(reason_within(&client, "ann", short).await, Some(Reason::BackendTimeout));
    assert_eq!(reason_within(&client, "bob", short).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_login_that_spends_its_share_in_the_queue_does_not_pass_the_backend() {
    let (_, client) = silent(1, 1);
    let wait = Duration::from_secs(4);
    let reasons = join_all(["ann", "bob"].map(|name| reason_within(&client, name, wait))).await;
    assert_eq!(reasons, [Some(Reason::BackendTimeout), None]);
}

#[tokio::test(start_paused = true)]
async fn a_login_that_waits_too_long_in_the_queue_is_undecided() {
    let (_, client) = silent(1, 1);
    let errors = join_all(["ann", "bob"].map(|name| error_of(&client, name))).await;
    let reasons: Vec<_> = errors.iter().map(|error| error.reason).collect();
    assert_eq!(reasons, [Reason::BackendTimeout, Reason::Overloaded]);
}

#[tokio::test(start_paused = true)]
async fn a_login_leaves_the_queue_before_its_authenticator_times_out() {
    let (_, client) = silent(1, 1);
    let started = Instant::now();
    let queued = async {
        let error = error_by(&client, "bob", Deadline::at((started + TIMEOUT / 4).into_std())).await;
        (error.reason, started.elapsed())
    };
    let (_, queued) = tokio::join!(error_of(&client, "ann"), queued);
    assert_eq!(queued, (Reason::Overloaded, TIMEOUT / 4));
}
