//! How a chain decides a login.

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use cluster_tests::calls::{
    BUILT_IN, authenticate, authenticator_status, create_built_in, create_user, create_user_of, credentials,
    delete_authenticator, explain, is_allowed, login, message, set_enabled, set_no_authenticator, update_authenticator,
    wait_for_counters, with_listener,
};
use cluster_tests::other_version::propose;
use cluster_tests::{Cluster, node_binary, wait_for};
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::authenticator_status::Status as AuthenticatorState;
use portcullis::wire::pb::v1::{Decision, Reason, Verdict};
use portcullis_model::auth::{AuthenticatorKey, AuthenticatorRecord, OnFailure};
use portcullis_store::{Command, command};
use serde_json::json;

const ALLOWED: (Verdict, Reason) = (Verdict::Allowed, Reason::Unspecified);
const NOT_REACHED: (Verdict, Reason) = (Verdict::NotReached, Reason::Unspecified);
const UNKNOWN: (Verdict, Reason) = (Verdict::NotFound, Reason::UnknownUser);
const DISABLED: (Verdict, Reason) = (Verdict::Skipped, Reason::Disabled);

/// Decision, reason and authenticator of a response.
fn outcome(response: &v1::AuthenticateResponse) -> (Decision, Reason, &str) {
    (response.decision(), response.reason(), &response.authenticator)
}

/// Result of each authenticator, in order.
fn trace(explained: &v1::ExplainResponse) -> Vec<(Verdict, Reason)> {
    let steps = explained.steps.iter();
    steps.map(|step| (step.verdict(), step.reason())).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_user_passes_to_the_next_authenticator_and_a_wrong_password_is_final() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    create_built_in(&client, json!({ "id": "second" })).await?;
    create_built_in(&client, json!({ "id": "off", "enabled": false })).await?;
    create_user(&client, "ada", "lovelace").await?;
    create_user_of(&client, "global", "second", "ada", "byron").await?;
    create_user_of(&client, "global", "second", "grace", "hopper").await?;

    let grace = login(&client, "grace", "hopper").await?;
    assert_eq!(outcome(&grace), (Decision::Allow, Reason::Unspecified, "second"));
    let ada = login(&client, "ada", "byron").await?;
    assert_eq!(outcome(&ada), (Decision::Deny, Reason::BadUsernameOrPassword, ""));
    let unknown = login(&client, "unknown", "x").await?;
    assert_eq!(outcome(&unknown), (Decision::Deny, Reason::BadUsernameOrPassword, ""));

    let grace = explain(&client, credentials("grace", "hopper")).await?;
    assert_eq!(trace(&grace), [UNKNOWN, ALLOWED, NOT_REACHED]);
    let ada = explain(&client, credentials("ada", "byron")).await?;
    let denied = (Verdict::Denied, Reason::BadUsernameOrPassword);
    assert_eq!(trace(&ada), [denied, NOT_REACHED, NOT_REACHED]);
    assert_eq!(
        ada.decision.as_ref().map(|decision| &*decision.authenticator),
        Some(BUILT_IN)
    );
    let unknown = explain(&client, credentials("unknown", "x")).await?;
    assert_eq!(trace(&unknown), [UNKNOWN, UNKNOWN, DISABLED]);
    assert_eq!(
        unknown.decision.map(|decision| decision.reason()),
        Some(Reason::UnknownUser)
    );

    // Three logins. `Explain` is not counted.
    wait_for_counters(&client, BUILT_IN, (3, 0, 1, 2)).await?;
    wait_for_counters(&client, "second", (2, 1, 0, 1)).await?;
    wait_for_counters(&client, "off", (0, 0, 0, 0)).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_authenticator_is_skipped_if_the_client_lacks_its_credential() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    let by_client_id = json!({ "id": "devices", "settings": { "user_id_type": "clientid" } });
    create_built_in(&client, by_client_id).await?;
    create_user(&client, "ada", "lovelace").await?;
    let ada = || credentials("ada", "lovelace");
    let skipped = |reason| (Verdict::Skipped, reason);

    let without_password = v1::AuthenticateRequest {
        password: None,
        ..ada()
    };
    let with_method = v1::AuthenticateRequest {
        auth_method: "SCRAM-SHA-256".into(),
        ..ada()
    };
    for (request, reason) in [
        (without_password, Reason::MissingCredential),
        (with_method, Reason::MethodMismatch),
    ] {
        let explained = explain(&client, request.clone()).await?;
        assert_eq!(trace(&explained), [skipped(reason), skipped(reason)]);
        let response = authenticate(&client, request).await?;
        assert_eq!(outcome(&response), (Decision::Deny, Reason::NotAuthorized, ""));
    }

    let without_client_id = v1::AuthenticateRequest {
        username: "unknown".into(),
        client_id: String::new(),
        ..ada()
    };
    let explained = explain(&client, without_client_id).await?;
    assert_eq!(trace(&explained), [UNKNOWN, skipped(Reason::MissingCredential)]);
    // Skipped authenticators count nothing.
    wait_for_counters(&client, BUILT_IN, (0, 0, 0, 0)).await?;

    // An empty password counts as none.
    let empty = v1::AuthenticateRequest {
        password: Some(Bytes::new()),
        ..ada()
    };
    let response = authenticate(&client, empty).await?;
    assert_eq!(outcome(&response), (Decision::Deny, Reason::NotAuthorized, ""));
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_chain_without_enabled_authenticators_follows_the_cluster_setting() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    create_user(&client, "ada", "lovelace").await?;
    let any_user = || credentials("any", "x");
    let open = (Decision::Allow, Reason::Unspecified, "");
    let closed = (Decision::Deny, Reason::NoAuthenticator, "");
    let has_warning = |warnings: &[String]| warnings.iter().any(|warning| warning.contains("allows every client"));

    let off = set_enabled(&client, BUILT_IN, false).await?;
    assert!(has_warning(&off.warnings), "{:?}", off.warnings);
    cluster.wait_for_log(1, "chain lets every client in").await?;
    let response = authenticate(&client, any_user()).await?;
    assert_eq!(outcome(&response), open);
    assert!(!response.is_superuser);
    assert_eq!(trace(&explain(&client, any_user()).await?), [DISABLED]);

    let settings = set_no_authenticator(&client, "DENY").await?;
    assert_eq!(settings.warnings, Vec::<String>::new());
    assert_eq!(outcome(&authenticate(&client, any_user()).await?), closed);
    let right = login(&client, "ada", "lovelace").await?;
    assert_eq!(outcome(&right), closed, "a disabled authenticator decided the login");
    let on = set_enabled(&client, BUILT_IN, true).await?;
    assert!(!has_warning(&on.warnings), "{:?}", on.warnings);
    assert!(is_allowed(&client, "ada", "lovelace").await?);

    let settings = set_no_authenticator(&client, "ALLOW").await?;
    assert_eq!(
        settings.warnings,
        Vec::<String>::new(),
        "there is a warning though an authenticator is enabled"
    );
    let deleted = delete_authenticator(&client, BUILT_IN).await?;
    assert!(has_warning(&deleted.warnings), "{:?}", deleted.warnings);
    assert_eq!(outcome(&authenticate(&client, any_user()).await?), open);
    let settings = client
        .nodes()
        .get_settings(v1::GetSettingsRequest {})
        .await?
        .into_inner();
    assert!(has_warning(&settings.warnings), "{:?}", settings.warnings);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_listener_with_its_own_chain_never_uses_the_global_one() -> Result<()> {
    const OWN: &str = "tcp:own";
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    create_user(&client, "ada", "lovelace").await?;
    let own = create_built_in(&client, json!({ "chain": OWN })).await?;
    assert_eq!((&*own.chain, &*own.id), (OWN, BUILT_IN));
    create_user_of(&client, OWN, BUILT_IN, "grace", "hopper").await?;
    let (ada, grace) = (credentials("ada", "lovelace"), credentials("grace", "hopper"));
    let wrong = credentials("ada", "wrong");
    let responses = async |listener: &str, request: &v1::AuthenticateRequest| {
        Ok::<_, anyhow::Error>(
            authenticate(&client, with_listener(listener, request.clone()))
                .await?
                .decision(),
        )
    };

    assert_eq!(responses(OWN, &grace).await?, Decision::Allow);
    assert_eq!(responses(OWN, &ada).await?, Decision::Deny);
    assert_eq!(responses("tcp:other", &ada).await?, Decision::Allow);
    assert_eq!(responses("tcp:other", &grace).await?, Decision::Deny);

    // A chain whose authenticators are all disabled is still used instead of the global one.
    let off: v1::SetEnabledRequest = message(json!({ "chain": OWN, "id": BUILT_IN, "enabled": false }))?;
    let off = client.authenticators().set_enabled(off).await?.into_inner();
    assert!(
        off.warnings.iter().any(|warning| warning.contains(OWN)),
        "{:?}",
        off.warnings
    );
    assert_eq!(responses(OWN, &wrong).await?, Decision::Allow);
    assert_eq!(responses("tcp:other", &wrong).await?, Decision::Deny);
    set_no_authenticator(&client, "DENY").await?;
    let response = authenticate(&client, with_listener(OWN, ada.clone())).await?;
    assert_eq!(outcome(&response), (Decision::Deny, Reason::NoAuthenticator, ""));

    // Deleting the last authenticator deletes the chain: now the global one decides.
    let deletion: v1::DeleteAuthenticatorRequest = message(json!({ "chain": OWN, "id": BUILT_IN }))?;
    let deleted = client.authenticators().delete(deletion).await?.into_inner();
    assert_eq!((deleted.existed, deleted.users_deleted), (true, 1));
    assert_eq!(responses(OWN, &ada).await?, Decision::Allow);
    assert_eq!(responses(OWN, &wrong).await?, Decision::Deny);
    assert_eq!(responses(OWN, &grace).await?, Decision::Deny);
    cluster.passed()
}

/// Commands that put an authenticator which this version cannot use first in the chain.
fn unusable(id: &str, mechanism: &str, settings: &str) -> [Command; 2] {
    let key = AuthenticatorKey {
        chain: "global".into(),
        id: id.into(),
    };
    let record = AuthenticatorRecord {
        key: key.clone(),
        mechanism: mechanism.into(),
        backend: "built_in_database".into(),
        enabled: true,
        settings: settings.into(),
        precondition: String::new(),
        on_failure: OnFailure::Deny,
        timeout: Duration::from_secs(5),
        revision: 0,
        updated_at: Default::default(),
        updated_by: String::new(),
    };
    let create = command::CreateAuthenticator(record.into()).into();
    let position = portcullis_store::Position::Front;
    [create, command::MoveAuthenticator { key, position }.into()]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn authenticators_that_a_node_cannot_use_fail_logins_instead_of_being_ignored() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    an_unknown_authenticator_type_cannot_be_bypassed_without_a_password(&cluster).await?;
    an_authenticator_with_unusable_settings_fails_logins_instead_of_being_ignored(&mut cluster).await?;
    cluster.passed()
}

async fn an_authenticator_with_unusable_settings_fails_logins_instead_of_being_ignored(
    cluster: &mut Cluster,
) -> Result<()> {
    let client = cluster.client(1).await?;
    create_user(&client, "ada", "lovelace").await?;
    for command in unusable("broken", "password_based", r#"{"colour": "red"}"#) {
        propose(cluster, command).await?;
    }
    cluster.agree().await?;

    let denied = (Decision::Deny, Reason::BackendUnavailable, "broken");
    for id in cluster.ids() {
        let client = cluster.client(id).await?;
        let response = login(&client, "ada", "lovelace").await?;
        assert_eq!(outcome(&response), denied, "node {id}");
        assert!(
            !format!("{response:?}").contains("colour"),
            "the client sees the invalid setting: {response:?}"
        );
        let explained = explain(&client, credentials("ada", "lovelace")).await?;
        let failed = (Verdict::Failed, Reason::BackendUnavailable);
        assert_eq!(trace(&explained), [failed, NOT_REACHED]);
        assert!(explained.steps[0].detail.contains("`settings.colour`"), "{explained:?}");
    }
    let status = wait_for("the status of every node", async || {
        let status = authenticator_status(&client, "broken").await?;
        let disconnected = status
            .nodes
            .iter()
            .filter(|node| node.status() == AuthenticatorState::Disconnected)
            .count();
        Ok((disconnected == 3).then_some(status))
    })
    .await?;
    assert_eq!(status.status(), AuthenticatorState::Disconnected);
    for node in &status.nodes {
        assert!(node.error.contains("`settings.colour`"), "{node:?}");
    }
    wait_for_counters(&client, "broken", (3, 0, 0, 0)).await?;

    // The same holds after a restart, from the first login on.
    let restarted = cluster.follower().await?;
    cluster.node_mut(restarted)?.kill().await?;
    cluster.node_mut(restarted)?.start()?;
    cluster.node_ready(restarted).await?;
    let response = login(&cluster.client(restarted).await?, "ada", "lovelace").await?;
    assert_eq!(outcome(&response), denied);

    // With `on_failure` NEXT, the next one decides. Without one, the login is not allowed.
    let client = cluster.client(restarted).await?;
    update_authenticator(&client, json!({ "id": "broken", "onFailure": "NEXT" }), &["on_failure"]).await?;
    assert_eq!(
        outcome(&login(&client, "ada", "lovelace").await?),
        (Decision::Allow, Reason::Unspecified, BUILT_IN)
    );
    assert_eq!(login(&client, "unknown", "x").await?.decision(), Decision::Deny);
    set_enabled(&client, BUILT_IN, false).await?;
    let response = login(&client, "ada", "lovelace").await?;
    assert_eq!(outcome(&response), (Decision::Deny, Reason::BackendUnavailable, ""));

    // An update repairs it.
    update_authenticator(&client, json!({ "id": "broken", "settings": {} }), &["settings"]).await?;
    wait_for("the repaired authenticator on every node", async || {
        let status = authenticator_status(&client, "broken").await?;
        Ok((status.status() == AuthenticatorState::Connected).then_some(()))
    })
    .await?;
    let explained = explain(&client, credentials("ada", "lovelace")).await?;
    assert_eq!(trace(&explained), [UNKNOWN, DISABLED]);
    Ok(())
}

async fn an_unknown_authenticator_type_cannot_be_bypassed_without_a_password(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    for command in unusable("future", "telepathy", "{}") {
        propose(cluster, command).await?;
    }
    cluster.agree().await?;
    let nothing = v1::AuthenticateRequest {
        client_id: "c".into(),
        ..v1::AuthenticateRequest::default()
    };
    let with_method = v1::AuthenticateRequest {
        auth_method: "SCRAM-SHA-256".into(),
        ..nothing.clone()
    };
    for request in [nothing, with_method] {
        let response = authenticate(&client, request).await?;
        assert_eq!(
            outcome(&response),
            (Decision::Deny, Reason::BackendUnavailable, "future")
        );
    }
    delete_authenticator(&client, "future").await?;
    cluster.agree().await?;
    Ok(())
}
