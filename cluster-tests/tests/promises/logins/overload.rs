//! Overload of the password hashing pool.

use anyhow::{Result, ensure};
use cluster_tests::calls::{create_user, credentials, explain, login, reason_of, set_algorithm, status};
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use futures_util::TryStreamExt as _;
use futures_util::future::join_all;
use portcullis::wire::pb::v1;
use serde_json::json;
use tonic::Code;
use tonic_types::StatusExt as _;

/// Concurrent logins; at most two fit into pool and queue.
const LOGINS: u64 = 24;
const MEMORY_KIB: u32 = 8 << 10;

/// A node that can run one hash, with a queue of one.
async fn start() -> Result<Cluster> {
    let cluster = Options::new(node_binary!(), 1)
        .set("hash", "memory_mib", i64::from(MEMORY_KIB >> 10))
        .set("hash", "queue", 1)
        .set("hash", "cache_ttl_s", 0)
        // Other tests may use the processors at the same time.
        .set("api", "default_timeout_ms", 60_000)
        .start()
        .await?;
    let client = cluster.client(1).await?;
    create_user(&client, "ada", "lovelace").await?;
    set_algorithm(
        &client,
        json!({ "name": "argon2id", "memory_kib": MEMORY_KIB, "iterations": 20 }),
    )
    .await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn overload_is_reported_and_never_bypasses_an_authenticator() -> Result<()> {
    let cluster = start().await?;
    an_algorithm_that_needs_too_much_memory_is_refused(&cluster).await?;
    a_login_beyond_the_hash_queue_is_asked_to_retry(&cluster).await?;
    overload_on_a_stream_is_reported_like_for_a_single_login(&cluster).await?;
    an_explanation_shows_an_overload_as_a_failed_step_and_how_long_others_hashed(&cluster).await?;
    overload_never_bypasses_an_authenticator(&cluster).await?;
    cluster.passed()
}

async fn a_login_beyond_the_hash_queue_is_asked_to_retry(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    let refused = wait_for("a login to be refused", async || {
        let responses = join_all((0..LOGINS).map(|_| login(&client, "unknown", "x"))).await;
        let mut refused = None;
        for response in responses {
            match response {
                Ok(response) => ensure!(response.decision() == v1::Decision::Deny, "{response:?}"),
                Err(status) => refused = Some(status),
            }
        }
        Ok(refused)
    })
    .await?;
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused:?}");
    assert_eq!(reason_of(&refused), "OVERLOADED");
    assert!(refused.get_error_details().retry_info().is_some(), "{refused:?}");
    let hashing = status(&client).await?.hashing.unwrap_or_default();
    assert!(hashing.refused > 0 && hashing.done > 0, "{hashing:?}");
    assert_eq!(hashing.memory_bytes, u64::from(MEMORY_KIB) << 10);
    Ok(())
}

async fn overload_on_a_stream_is_reported_like_for_a_single_login(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    let error = wait_for("a login of the stream to be refused", async || {
        let requests = (0..LOGINS).map(|id| v1::AuthenticateRequest {
            id,
            ..credentials("unknown", "x")
        });
        let responses = client.login().authenticate_stream(tokio_stream::iter(requests)).await?;
        let responses: Vec<_> = responses.into_inner().try_collect().await?;
        ensure!(responses.len() as u64 == LOGINS, "{} responses", responses.len());
        Ok(responses.into_iter().find_map(|response| response.error))
    })
    .await?;
    assert_eq!(error.code, Code::ResourceExhausted as i32, "{error:?}");
    assert_eq!(error.reason(), v1::Reason::Overloaded);
    Ok(())
}

async fn an_explanation_shows_an_overload_as_a_failed_step_and_how_long_others_hashed(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    let (refused, decided) = wait_for("a refused and a decided explanation", async || {
        let explained = join_all((0..LOGINS).map(|_| explain(&client, credentials("unknown", "x")))).await;
        let explained: Vec<_> = explained.into_iter().collect::<Result<_, _>>()?;
        let is_refused =
            |one: &v1::ExplainResponse| one.decision.as_ref().is_some_and(|response| response.error.is_some());
        let (refused, decided): (Vec<_>, Vec<_>) = explained.into_iter().partition(is_refused);
        Ok(refused.into_iter().next().zip(decided.into_iter().next()))
    })
    .await?;
    let (step, decided) = (&refused.steps[0], &decided.steps[0]);
    assert_eq!(
        (step.verdict(), step.reason()),
        (v1::Verdict::Failed, v1::Reason::Overloaded)
    );
    let error = refused.decision.and_then(|response| response.error).unwrap_or_default();
    assert_eq!(error.reason(), v1::Reason::Overloaded);
    assert!(decided.hashing.is_some(), "{decided:?}");
    Ok(())
}

async fn overload_never_bypasses_an_authenticator(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    let update = json!({ "authenticator": { "id": cluster_tests::calls::BUILT_IN, "onFailure": "NEXT" }, "updateMask": { "paths": ["on_failure"] } });
    let update: v1::UpdateAuthenticatorRequest = cluster_tests::calls::message(update)?;
    client.authenticators().update(update).await?;
    let second: v1::CreateAuthenticatorRequest = cluster_tests::calls::message(json!({
        "authenticator": {
            "id": "second",
            "mechanism": "password_based",
            "backend": "built_in_database",
            "enabled": true,
            "settings": { "password_hash_algorithm": { "name": "sha256" } },
        },
    }))?;
    client.authenticators().create(second).await?;
    let mut second_user = cluster_tests::calls::new_user("ada", "of the second", "");
    if let Some(user) = &mut second_user.user {
        user.authenticator = "second".into();
    }
    client.users().create(second_user).await?;
    // The first authenticator would deny this password.
    wait_for("a login to be refused", async || {
        let responses = join_all((0..LOGINS).map(|_| login(&client, "ada", "of the second"))).await;
        let mut refused = None;
        for response in responses {
            match response {
                Ok(response) => ensure!(
                    response.decision() == v1::Decision::Deny,
                    "the overload bypassed the first authenticator"
                ),
                Err(status) => refused = Some(status.code()),
            }
        }
        Ok(refused)
    })
    .await?;
    Ok(())
}

async fn an_algorithm_that_needs_too_much_memory_is_refused(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    let too_large = json!({ "name": "argon2id", "memory_kib": 2 * MEMORY_KIB, "iterations": 1 });
    let error = set_algorithm(&client, too_large)
        .await
        .expect_err("the algorithm needs more memory than allowed");
    let status = error.downcast_ref::<tonic::Status>().expect("no gRPC status");
    assert_eq!(status.code(), Code::InvalidArgument, "{status:?}");
    let details = status.get_error_details();
    let violations = &details.bad_request().expect("no violations").field_violations;
    assert_eq!(violations[0].field, "settings.password_hash_algorithm");
    assert!(violations[0].description.contains("hash.memory_mib"), "{violations:?}");
    Ok(())
}
