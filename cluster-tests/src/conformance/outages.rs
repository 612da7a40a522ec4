//! Logins while the server is down, frozen, disconnecting, or has a wrong certificate.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use portcullis::wire::pb::v1::authenticator_status::Status;
use portcullis::wire::pb::v1::{Decision, Reason, Verdict};
use serde_json::{Value, json};

use super::test_node::{NEXT_USER, TestedAuthenticator, merge};
use super::{Server, TestNode, User};
use crate::authority::Authority;
use crate::proxy::{Fault, Proxy};

const PASSWORD: &str = "secret word";
/// Query timeout for tests in which the server does not respond.
const SHORT: &str = "500ms";
/// Longest duration of such a login on a busy machine.
const IN_TIME: Duration = Duration::from_secs(4);

fn plain() -> Value {
    json!({"password_hash_algorithm": {"name": "plain", "salt_position": "disable"}, "probe_interval": "1s"})
}

async fn put(server: &impl Server, name: &str) -> Result<()> {
    let user = User::new(name, PASSWORD);
    server.put(&user).await
}

/// While the server is down, its authenticator fails with a reason and the next one decides. Logins work again after a restart.
pub(super) async fn logins_recover_after_a_server_crash(node: &TestNode, server: &mut impl Server) -> Result<()> {
    put(server, "survivor").await?;
    let authenticator = node.create_for(server, plain(), json!({"onFailure": "NEXT"})).await?;
    node.wait_for_status(&authenticator, Status::Connected).await?;
    ensure!(node.step(&authenticator, "survivor", PASSWORD).await?.verdict() == Verdict::Allowed);
    server.kill()?;
    let step = node.step(&authenticator, "survivor", PASSWORD).await?;
    ensure!(
        step.verdict() == Verdict::Failed && step.reason() == Reason::BackendUnavailable,
        "stopped server: {step:?}"
    );
    let response = node
        .decision(&authenticator, "survivor", Some(PASSWORD.as_bytes()))
        .await?;
    ensure!(
        response.reason() == Reason::BackendUnavailable,
        "stopped server: {response:?}"
    );
    let response = node
        .decision(&authenticator, NEXT_USER, Some(NEXT_USER.as_bytes()))
        .await?;
    ensure!(
        response.decision() == Decision::Allow,
        "the next authenticator did not decide: {response:?}"
    );
    let error = node.wait_for_status(&authenticator, Status::Disconnected).await?;
    ensure!(!error.is_empty(), "the error of a stopped server is empty");
    server.start_again().await?;
    node.wait_for_status(&authenticator, Status::Connected).await?;
    // All pooled connections are dead. No login may fail because of that.
    for _ in 0..20 {
        let step = node.step(&authenticator, "survivor", PASSWORD).await?;
        ensure!(step.verdict() == Verdict::Allowed, "after the restart: {step:?}");
    }
    node.delete(authenticator).await
}

/// A server restart between two logins has no effect on them.
async fn a_server_restart_does_not_fail_logins(node: &TestNode, server: &mut impl Server) -> Result<()> {
    let settings = json!({"probe_interval": "1h"});
    let mut overrides = plain();
    merge(&mut overrides, settings);
    let authenticator = node.create_for(server, overrides, json!({})).await?;
    ensure!(node.step(&authenticator, "sleeper", PASSWORD).await?.verdict() == Verdict::Allowed);
    server.kill()?;
    server.start_again().await?;
    let step = node.step(&authenticator, "sleeper", PASSWORD).await?;
    ensure!(step.verdict() == Verdict::Allowed, "after a restart: {step:?}");
    node.delete(authenticator).await
}

/// A frozen server delays a login at most by its timeout and does not affect other authenticators. The queue is bounded: when
/// it is full, logins fail at once.
pub(super) async fn a_frozen_server_delays_logins_by_its_timeout_at_most(
    node: &TestNode,
    server: &mut impl Server,
) -> Result<()> {
    put(server, "sleeper").await?;
    let mut overrides = plain();
    merge(
        &mut overrides,
        json!({server.timeout_setting(): SHORT, "connect_timeout": SHORT, "pool_size": 1, "max_waiting": 0}),
    );
    let next = node
        .create_for(server, overrides.clone(), json!({"onFailure": "NEXT"}))
        .await?;
    let deny = node.create_for(server, overrides, json!({"onFailure": "DENY"})).await?;
    let patient = node
        .create_for(server, plain(), json!({"timeout": "0.300s", "onFailure": "NEXT"}))
        .await?;
    let other = node
        .create("built_in_database", json!({}), json!({"id": "other"}))
        .await?;
    // On a busy machine, a working server can also miss a short timeout.
    for authenticator in [&next, &deny, &patient] {
        node.wait_for_verdict(authenticator, ("sleeper", PASSWORD), Verdict::Allowed)
            .await?;
    }
    server.freeze()?;
    let asleep = async {
        the_slow_step_is_named(node, &patient).await?;
        // The timeout of the authenticator is shorter than its query timeout.
        let step = node.step(&patient, "sleeper", PASSWORD).await?;
        ensure!(
            step.reason() == Reason::BackendTimeout,
            "deadline shorter than the query: {step:?}"
        );
        let started = Instant::now();
        let (one, two, elsewhere) = tokio::try_join!(
            node.step(&next, "sleeper", PASSWORD),
            node.step(&next, "sleeper", PASSWORD),
            node.login(&other, NEXT_USER, Some(NEXT_USER.as_bytes())),
        )?;
        ensure!(started.elapsed() < IN_TIME, "the logins took {:?}", started.elapsed());
        ensure!(
            elsewhere
                .decision
                .is_some_and(|response| response.decision() == Decision::Allow),
            "another authenticator failed"
        );
        let reasons = [one.reason(), two.reason()];
        ensure!(
            one.verdict() == Verdict::Failed && two.verdict() == Verdict::Failed,
            "frozen server: {one:?}, {two:?}"
        );
        // A health probe or the circuit breaker may already have rejected one of them.
        let known = [Reason::BackendTimeout, Reason::BackendUnavailable, Reason::Overloaded];
        ensure!(
            reasons.iter().all(|reason| known.contains(reason)),
            "frozen server: {one:?}, {two:?}"
        );
        let response = node.decision(&deny, NEXT_USER, Some(NEXT_USER.as_bytes())).await?;
        ensure!(response.decision() == Decision::Deny, "on_failure DENY: {response:?}");
        let error = node.wait_for_status(&next, Status::Disconnected).await?;
        ensure!(!error.is_empty(), "the error of a frozen server is empty");
        let started = Instant::now();
        let response = node.decision(&next, NEXT_USER, Some(NEXT_USER.as_bytes())).await?;
        ensure!(response.decision() == Decision::Allow, "on_failure NEXT: {response:?}");
        ensure!(started.elapsed() < IN_TIME, "the logins took {:?}", started.elapsed());
        Ok(())
    };
    let found = asleep.await;
    server.thaw()?;
    found?;
    for authenticator in [next, deny, patient] {
        node.wait_for_status(&authenticator, Status::Connected).await?;
        node.wait_for_verdict(&authenticator, ("sleeper", PASSWORD), Verdict::Allowed)
            .await?;
        node.delete(authenticator).await?;
    }
    a_server_restart_does_not_fail_logins(node, server).await
}

/// If its deadline passes, an explanation shows which authenticator was slow, and that its backend was the cause.
async fn the_slow_step_is_named(node: &TestNode, authenticator: &TestedAuthenticator) -> Result<()> {
    let explained = node
        .explain_with_deadline(authenticator, "sleeper", PASSWORD, Duration::from_millis(200))
        .await?;
    let found: Vec<_> = explained
        .steps
        .iter()
        .map(|step| (step.verdict(), step.reason()))
        .collect();
    let expected = [
        (Verdict::Failed, Reason::DeadlineExceeded),
        (Verdict::NotReached, Reason::Unspecified),
    ];
    ensure!(found == expected, "deadline of the caller: {explained:?}");
    let waited = explained.steps.first().and_then(|step| step.backend.as_ref());
    ensure!(
        waited.is_some_and(|waited| waited.nanos > 100_000_000),
        "the step does not show the slow backend: {explained:?}"
    );
    let error = explained.decision.and_then(|decision| decision.error);
    ensure!(
        error
            .as_ref()
            .is_some_and(|error| error.reason() == Reason::DeadlineExceeded),
        "the explained decision has another error: {error:?}"
    );
    Ok(())
}

/// Connections that break or stall during a query.
pub(super) async fn an_incomplete_response_is_a_failure(node: &TestNode, server: &impl Server) -> Result<()> {
    put(server, "cut off").await?;
    let proxy = Proxy::open(server.address()).await?;
    let mut settings = server.settings_at(proxy.address());
    merge(&mut settings, plain());
    let authenticator = node.create(server.backend(), settings, json!({})).await?;
    ensure!(node.step(&authenticator, "cut off", PASSWORD).await?.verdict() == Verdict::Allowed);
    proxy.set(Fault::DropReplies);
    let login = node.step(&authenticator, "cut off", PASSWORD);
    let cut = async {
        crate::wait::pause().await;
        proxy.set(Fault::Cut);
        Ok(())
    };
    let (step, ()) = tokio::try_join!(login, cut)?;
    let known = [Reason::BackendUnavailable, Reason::BackendTimeout];
    ensure!(
        step.verdict() == Verdict::Failed && known.contains(&step.reason()),
        "interrupted response: {step:?}"
    );
    proxy.set(Fault::None);
    node.wait_for_status(&authenticator, Status::Connected).await?;
    let step = node.step(&authenticator, "cut off", PASSWORD).await?;
    ensure!(step.verdict() == Verdict::Allowed, "after the fault: {step:?}");
    node.delete(authenticator).await
}

/// The status shows the error, and never the secret.
pub(super) async fn wrong_credentials_are_reported_without_the_secret(
    node: &TestNode,
    server: &impl Server,
) -> Result<()> {
    let wrong = server.wrong_secret();
    let authenticator = node.create_for(server, wrong.clone(), json!({})).await?;
    let error = node.wait_for_status(&authenticator, Status::Disconnected).await?;
    let step = node.step(&authenticator, "any", PASSWORD).await?;
    ensure!(step.verdict() == Verdict::Failed, "wrong credentials: {step:?}");
    let secrets = wrong
        .as_object()
        .into_iter()
        .flat_map(|wrong| wrong.values())
        .filter_map(Value::as_str);
    for secret in secrets {
        ensure!(
            !error.contains(secret) && !step.detail.contains(secret),
            "the error contains the secret: {error}, {step:?}"
        );
    }
    ensure!(!error.is_empty(), "the error is empty");
    node.delete(authenticator).await
}

/// TLS verifies authority and host name.
pub async fn tls_verifies_authority_and_host_name(node: &TestNode, server: &impl Server) -> Result<()> {
    let Some(authority) = server.authority() else {
        return Ok(());
    };
    put(server, "encrypted").await?;
    let other = Authority::new("another authority")?;
    let ssl = |more: Value| {
        let mut ssl = json!({"enable": true, "cacertfile": authority.certificate});
        merge(&mut ssl, more);
        let mut overrides = plain();
        merge(&mut overrides, json!({"ssl": ssl}));
        overrides
    };
    let cases = [
        ("its own authority", ssl(json!({})), true),
        (
            "another authority",
            ssl(json!({"cacertfile": other.certificate})),
            false,
        ),
        ("the system's authorities", ssl(json!({"cacertfile": null})), false),
        (
            "another name",
            ssl(json!({"server_name_indication": "other.example"})),
            false,
        ),
        (
            "the name it has",
            ssl(json!({"server_name_indication": "localhost"})),
            true,
        ),
        (
            "nothing verified",
            ssl(json!({"verify": "verify_none", "cacertfile": other.certificate})),
            true,
        ),
    ];
    for (what, settings, is_accepted) in cases {
        let authenticator = node.create_for(server, settings, json!({})).await?;
        let (status, error) = node.status(&authenticator).await?;
        let step = node.step(&authenticator, "encrypted", PASSWORD).await?;
        let found = (status == Status::Connected, step.verdict() == Verdict::Allowed);
        ensure!(
            found == (is_accepted, is_accepted),
            "{what}: {status:?} ({error}), {step:?}"
        );
        if !is_accepted {
            ensure!(
                step.verdict() == Verdict::Failed && step.reason() == Reason::BackendUnavailable,
                "{what}: {step:?}"
            );
        }
        node.delete(authenticator).await?;
    }
    Ok(())
}
