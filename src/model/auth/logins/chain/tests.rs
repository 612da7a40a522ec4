//! How a chain combines the verdicts of its authenticators.

use std::collections::HashMap;
use std::future::{pending, ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Semaphore;

use super::{Chain, Decision, Link, LoginOutcome, StepVerdict};
use crate::auth::{
    BoxFuture, Challenge, ClientIdentity, Clock, Credentials, Health, LiveChains, LoginMetrics, LoginTrace,
    NoAuthenticator, OnFailure, Phase, Provider, ProviderError, Reason, Rejection, Secret, TestClock, Verdict,
};

type ProviderResult = Result<Verdict, ProviderError>;

/// Always returns the same result, and counts the calls of `on_allowed`.
struct FixedProvider {
    result: ProviderResult,
    allowed: AtomicUsize,
}

impl Provider for FixedProvider {
    fn authenticate<'a>(&'a self, _credentials: &'a Credentials) -> BoxFuture<'a, ProviderResult> {
        Box::pin(ready(self.result.clone()))
    }

    fn on_allowed(&self, _credentials: &Credentials, _identity: &ClientIdentity) {
        self.allowed.fetch_add(1, Ordering::Relaxed);
    }

    fn supports(&self, auth_method: &str) -> bool {
        auth_method == "SCRAM-SHA-256"
    }

    fn health(&self) -> Health {
        Health::connected(TestClock::default().now())
    }
}

fn provider(result: ProviderResult) -> Arc<FixedProvider> {
    let allowed = AtomicUsize::new(0);
    Arc::new(FixedProvider { result, allowed })
}

fn returns(id: &str, result: ProviderResult) -> Link {
    Link {
        id: id.to_owned(),
        revision: 1,
        enabled: true,
        needs_password: true,
        on_failure: OnFailure::Deny,
        provider: provider(result),
        metrics: Arc::default(),
        users: None,
        anonymous: None,
        has_unordered_groups: false,
    }
}

fn allows(id: &str) -> Link {
    returns(id, Ok(Verdict::Allow(Box::default())))
}

fn denies(id: &str) -> Link {
    returns(id, Ok(Verdict::deny(Reason::BadUsernameOrPassword)))
}

fn ignores(id: &str, reason: Reason) -> Link {
    returns(id, Ok(Verdict::ignore(reason)))
}

fn fails(id: &str, reason: Reason, on_failure: OnFailure) -> Link {
    Link {
        on_failure,
        ..returns(id, Err(ProviderError::new(reason, "no response")))
    }
}

fn disabled(link: Link) -> Link {
    Link { enabled: false, ..link }
}

fn password() -> Credentials {
    Credentials {
        username: "u".to_owned(),
        password: Some(Secret::new("p")),
        ..Credentials::default()
    }
}

fn no_password() -> Credentials {
    Credentials {
        password: None,
        ..password()
    }
}

async fn decide_as(
    links: Vec<Link>,
    credentials: &Credentials,
    no_authenticator: NoAuthenticator,
) -> (Decision, Vec<Arc<LoginMetrics>>) {
    let metrics = links.iter().map(|link| Arc::clone(&link.metrics)).collect();
    let clock = TestClock::at(1000);
    let chain = Chain {
        links,
        ..Chain::default()
    };
    let decision = chain.decide(credentials, no_authenticator, &clock, pending()).await;
    (decision, metrics)
}

async fn decide(links: Vec<Link>) -> (Decision, Vec<Arc<LoginMetrics>>) {
    decide_as(links, &password(), NoAuthenticator::Allow).await
}

fn steps(decision: &Decision) -> Vec<(StepVerdict, Option<Reason>)> {
    decision.steps.iter().map(|step| (step.verdict, step.reason)).collect()
}

/// Allowed, denied, not found, failed.
fn counts(metrics: &LoginMetrics) -> [u64; 4] {
    let snapshot = metrics.snapshot(TestClock::at(1000).instant());
    [snapshot.success, snapshot.failed, snapshot.nomatch, snapshot.failures]
}

const ALLOWED: (StepVerdict, Option<Reason>) = (StepVerdict::Allowed, None);
const NOT_REACHED: (StepVerdict, Option<Reason>) = (StepVerdict::NotReached, None);
const UNKNOWN: (StepVerdict, Option<Reason>) = (StepVerdict::NotFound, Some(Reason::UnknownUser));

#[tokio::test]
async fn the_next_authenticator_is_asked_about_an_unknown_user() {
    let (decision, metrics) = decide(vec![ignores("a", Reason::UnknownUser), allows("b"), denies("c")]).await;
    assert_eq!(decision.outcome, LoginOutcome::Allow(Box::default()));
    assert_eq!(decision.authenticator, "b");
    assert_eq!(steps(&decision), [UNKNOWN, ALLOWED, NOT_REACHED]);
    let counted: Vec<_> = metrics.iter().map(|metrics| counts(metrics)).collect();
    assert_eq!(counted, [[0, 0, 1, 0], [1, 0, 0, 0], [0; 4]]);
}

#[tokio::test]
async fn a_wrong_password_ends_the_login() {
    let (decision, metrics) = decide(vec![denies("a"), allows("b")]).await;
    assert_eq!(decision.outcome, LoginOutcome::Deny(Reason::BadUsernameOrPassword));
    assert_eq!(decision.authenticator, "a");
    let denied = (StepVerdict::Denied, Some(Reason::BadUsernameOrPassword));
    assert_eq!(steps(&decision), [denied, NOT_REACHED]);
    assert_eq!(counts(&metrics[0]), [0, 1, 0, 0]);
}

#[tokio::test]
async fn a_client_cannot_tell_an_unknown_user_from_a_wrong_password() {
    let (decision, _) = decide(vec![
        ignores("a", Reason::UnknownUser),
        ignores("b", Reason::TokenMalformed),
    ])
    .await;
    assert_eq!(decision.outcome, LoginOutcome::Deny(Reason::UnknownUser));
    assert_eq!(Reason::UnknownUser.coarse(), Reason::BadUsernameOrPassword);
    assert_eq!(decision.authenticator, "");
}

#[tokio::test]
async fn an_authenticator_that_does_not_apply_is_skipped_and_counts_nothing() {
    let missing = Reason::MissingCredential;
    for (link, credentials, reason) in [
        (allows("a"), no_password(), missing),
        (ignores("a", missing), password(), missing),
        (
            ignores("a", Reason::PreconditionFalse),
            password(),
            Reason::PreconditionFalse,
        ),
    ] {
        let (decision, metrics) = decide_as(vec![link], &credentials, NoAuthenticator::Allow).await;
        assert_eq!(decision.outcome, LoginOutcome::Deny(Reason::NotAuthorized));
        assert_eq!(steps(&decision), [(StepVerdict::Skipped, Some(reason))]);
        assert_eq!(counts(&metrics[0]), [0; 4]);
    }
}

#[tokio::test]
async fn an_empty_password_is_a_password() {
    let empty = Credentials {
        password: Some(Secret::new("")),
        ..password()
    };
    let (decision, _) = decide_as(vec![allows("a")], &empty, NoAuthenticator::Deny).await;
    assert_eq!(steps(&decision), [ALLOWED]);
}

#[tokio::test]
async fn enhanced_authentication_skips_passwords_and_other_methods() {
    let links = || {
        let other = Link {
            needs_password: false,
            ..allows("b")
        };
        vec![allows("a"), other]
    };
    let with_method = |method: &str| Credentials {
        auth_method: method.to_owned(),
        ..no_password()
    };
    let skipped = (StepVerdict::Skipped, Some(Reason::MethodMismatch));
    let (decision, _) = decide_as(links(), &with_method("SCRAM-SHA-256"), NoAuthenticator::Deny).await;
    assert_eq!(steps(&decision), [skipped, ALLOWED]);
    let (decision, _) = decide_as(links(), &with_method("GSSAPI-KERBEROS"), NoAuthenticator::Allow).await;
    assert_eq!(steps(&decision), [skipped, skipped]);
    assert_eq!(decision.outcome, LoginOutcome::Deny(Reason::NotAuthorized));
}

#[tokio::test]
async fn the_cluster_setting_decides_if_no_authenticator_is_enabled() {
    let off = (StepVerdict::Skipped, Some(Reason::Disabled));
    let (decision, _) = decide(vec![disabled(denies("a")), allows("b")]).await;
    assert_eq!(steps(&decision), [off, ALLOWED]);
    for (setting, outcome) in [
        (NoAuthenticator::Allow, LoginOutcome::Allow(Box::default())),
        (NoAuthenticator::Deny, LoginOutcome::Deny(Reason::NoAuthenticator)),
    ] {
        let (decision, _) = decide_as(vec![disabled(denies("a"))], &password(), setting).await;
        assert_eq!((&decision.outcome, steps(&decision)), (&outcome, vec![off]));
        let (decision, _) = decide_as(vec![], &password(), setting).await;
        assert_eq!(decision.outcome, outcome);
    }
}

#[tokio::test]
async fn on_failure_selects_between_a_denial_and_the_next_authenticator() {
    for reason in [Reason::BackendTimeout, Reason::PreconditionError] {
        let failed = (StepVerdict::Failed, Some(reason));
        let (decision, metrics) = decide(vec![fails("a", reason, OnFailure::Deny), allows("b")]).await;
        assert_eq!(decision.outcome, LoginOutcome::Deny(reason));
        assert_eq!(decision.authenticator, "a");
        assert_eq!(steps(&decision), [failed, NOT_REACHED]);
        assert_eq!(decision.steps[0].detail, "no response");
        assert_eq!(counts(&metrics[0]), [0, 0, 0, 1]);

        let (decision, metrics) = decide(vec![fails("a", reason, OnFailure::Next), allows("b")]).await;
        assert_eq!(steps(&decision), [failed, ALLOWED]);
        assert_eq!(counts(&metrics[0]), [0, 0, 0, 1]);
    }
}

#[tokio::test]
async fn an_overloaded_or_starting_node_ends_the_login_whatever_on_failure_says() {
    for reason in [Reason::Overloaded, Reason::NotReady] {
        for on_failure in [OnFailure::Next, OnFailure::Deny] {
            let (decision, metrics) = decide(vec![fails("a", reason, on_failure), allows("b")]).await;
            assert_eq!(decision.outcome, LoginOutcome::Deny(reason));
            assert_eq!(decision.authenticator, "a");
            assert_eq!(steps(&decision), [(StepVerdict::Failed, Some(reason)), NOT_REACHED]);
            assert_eq!(counts(&metrics[0]), [0, 0, 0, 1]);
        }
    }
}

#[tokio::test]
async fn a_failed_backend_is_not_reported_as_a_wrong_password() {
    for other in [
        vec![],
        vec![disabled(allows("b"))],
        vec![ignores("b", Reason::TokenMalformed)],
        vec![ignores("b", Reason::UnknownUser)],
    ] {
        let mut links = vec![fails("a", Reason::BackendTimeout, OnFailure::Next)];
        links.extend(other);
        let (decision, _) = decide(links).await;
        assert_eq!(decision.outcome, LoginOutcome::Deny(Reason::BackendUnavailable));
    }
}

#[tokio::test]
async fn a_client_is_denied_if_all_authenticators_are_skipped() {
    let links = vec![
        allows("a"),
        disabled(allows("b")),
        ignores("c", Reason::PreconditionFalse),
        Link {
            needs_password: false,
            ..ignores("d", Reason::MissingCredential)
        },
    ];
    let (decision, _) = decide_as(links, &no_password(), NoAuthenticator::Allow).await;
    assert_eq!(decision.outcome, LoginOutcome::Deny(Reason::NotAuthorized));
    assert!(decision.steps.iter().all(|step| step.verdict == StepVerdict::Skipped));
}

#[tokio::test]
async fn a_step_has_the_detail_of_its_authenticator() {
    let rejection = |reason| Rejection::new(reason, "claim `aud`");
    for (verdict, expected) in [
        (
            Verdict::Deny(rejection(Reason::TokenClaimMismatch)),
            StepVerdict::Denied,
        ),
        (
            Verdict::Ignore(rejection(Reason::TokenMalformed)),
            StepVerdict::NotFound,
        ),
        (
            Verdict::Ignore(rejection(Reason::PreconditionFalse)),
            StepVerdict::Skipped,
        ),
    ] {
        let (decision, _) = decide(vec![returns("a", Ok(verdict))]).await;
        assert_eq!(decision.steps[0].verdict, expected);
        assert_eq!(decision.steps[0].detail, "claim `aud`");
    }
}

/// Allows logins once the semaphore has a permit.
struct BlockedProvider(Semaphore);

impl Provider for BlockedProvider {
    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, ProviderResult> {
        Box::pin(async move {
            let _timer = credentials.trace.time(Phase::Backend);
            let _permit = self.0.acquire().await;
            Ok(Verdict::Allow(Box::default()))
        })
    }

    fn health(&self) -> Health {
        Health::connected(TestClock::default().now())
    }
}

#[tokio::test]
async fn a_login_in_progress_keeps_its_chain_when_the_chains_change() {
    let chains = |link: Link| {
        HashMap::from([(
            "global".to_owned(),
            Arc::new(Chain {
                links: vec![link],
                ..Chain::default()
            }),
        )])
    };
    let old = Arc::new(BlockedProvider(Semaphore::new(0)));
    let provider = Arc::clone(&old) as Arc<dyn Provider>;
    let live = LiveChains::default();
    live.replace(
        1,
        chains(Link {
            provider,
            ..allows("a")
        }),
    );

    let chain = live.for_listener("").unwrap();
    let credentials = password();
    let clock = TestClock::at(1000);
    let mut in_progress = Box::pin(chain.decide(&credentials, NoAuthenticator::Deny, &clock, pending()));
    assert!(futures_util::poll!(&mut in_progress).is_pending());
    live.replace(2, chains(denies("a")));
    let new = live.for_listener("").unwrap();
    let new = new.decide(&credentials, NoAuthenticator::Deny, &clock, pending()).await;
    assert_eq!(new.outcome, LoginOutcome::Deny(Reason::BadUsernameOrPassword));

    old.0.add_permits(1);
    assert_eq!(in_progress.await.outcome, LoginOutcome::Allow(Box::default()));
    drop(chain);
    assert_eq!(Arc::strong_count(&old), 1, "the old provider outlives its last login");
}

#[tokio::test]
async fn a_challenge_stops_the_chain_and_counts_nothing() {
    let challenge = Challenge {
        auth_data: b"more".to_vec(),
        exchange: Vec::new(),
    };
    let links = vec![returns("a", Ok(Verdict::Continue(challenge.clone()))), allows("b")];
    let (decision, metrics) = decide(links).await;
    assert_eq!(decision.outcome, LoginOutcome::Continue(challenge));
    assert_eq!(steps(&decision), [(StepVerdict::Continues, None), NOT_REACHED]);
    assert_eq!(counts(&metrics[0]), [0; 4]);
}

#[tokio::test]
async fn an_explanation_counts_nothing_and_changes_nothing() {
    let provider = provider(Ok(Verdict::Allow(Box::default())));
    let link = || Link {
        provider: Arc::clone(&provider) as Arc<dyn Provider>,
        ..allows("a")
    };
    let explained = Credentials {
        trace: LoginTrace::recording(Arc::new(TestClock::at(1000))),
        ..password()
    };
    for (credentials, count) in [(explained, 0), (password(), 1)] {
        let (decision, metrics) = decide_as(vec![link()], &credentials, NoAuthenticator::Deny).await;
        assert_eq!(steps(&decision), [ALLOWED]);
        assert_eq!(counts(&metrics[0]), [count, 0, 0, 0]);
        assert_eq!(provider.allowed.load(Ordering::Relaxed) as u64, count);
    }
}

#[tokio::test]
async fn the_callers_deadline_ends_the_login_and_shows_the_slow_authenticator() {
    let clock = Arc::new(TestClock::at(1000));
    let blocked = Link {
        provider: Arc::new(BlockedProvider(Semaphore::new(0))),
        on_failure: OnFailure::Next,
        ..allows("b")
    };
    let chain = Chain {
        links: vec![ignores("a", Reason::UnknownUser), blocked, allows("c")],
        ..Chain::default()
    };
    let explained = Credentials {
        trace: LoginTrace::recording(clock.clone()),
        ..password()
    };
    explained.trace.note(|| "no matching row".to_owned());
    for credentials in [explained, password()] {
        let decision = chain
            .decide(&credentials, NoAuthenticator::Deny, &*clock, ready(()))
            .await;
        let failed = (StepVerdict::Failed, Some(Reason::DeadlineExceeded));
        assert_eq!(steps(&decision), [UNKNOWN, failed, NOT_REACHED]);
        assert_eq!(decision.outcome, LoginOutcome::Deny(Reason::DeadlineExceeded));
        if credentials.trace.is_recording() {
            assert_eq!(decision.steps[0].detail, "No matching row.");
            assert!(decision.steps[1].detail.contains("deadline"), "{decision:?}");
        }
    }
    let counted: Vec<_> = chain.links.iter().map(|link| counts(&link.metrics)).collect();
    assert_eq!(counted, [[0, 0, 1, 0], [0, 0, 0, 1], [0; 4]]);
}

#[test]
fn a_listener_with_its_own_chain_never_uses_the_global_one() {
    let global = Arc::new(Chain::default());
    let own = Arc::new(Chain {
        links: vec![allows("own")],
        ..Chain::default()
    });
    let live = LiveChains::default();
    assert!(live.for_listener("tcp:default").is_none());
    let both = [("global", &global), ("tcp:default", &own)];
    live.replace(1, both.map(|(name, chain)| (name.to_owned(), Arc::clone(chain))).into());
    assert!(Arc::ptr_eq(&live.for_listener("tcp:default").unwrap(), &own));
    assert!(Arc::ptr_eq(&live.for_listener("ssl:default").unwrap(), &global));
    assert!(Arc::ptr_eq(&live.for_listener("").unwrap(), &global));
    assert!(Arc::ptr_eq(&live.named("tcp:default").unwrap(), &own));
    assert!(live.named("ssl:default").is_none());
}
