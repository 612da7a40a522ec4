//! Changes of authenticators.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::calls::{
    BUILT_IN, authenticate, authenticator_status, built_in_request, create_built_in, create_user, create_user_of,
    credentials, explain, faulty_fields, get_authenticator, is_allowed, login, message, reason_of, set_enabled,
};
use cluster_tests::{Cluster, node_binary, wait_at_most, wait_for};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::{Decision, Reason, Verdict};
use serde_json::{Value, json};
use tonic::{Code, Status};

/// The promise is one second on separate machines. Here several nodes share two cores.
const MAX_DELAY: Duration = Duration::from_secs(5);

/// The running chain of a node, in order, with disabled authenticators in parentheses.
async fn chain_on(client: &Client) -> Result<String> {
    let explained = explain(client, credentials("unknown", "x")).await?;
    let shown = explained.steps.iter().map(|step| match step.verdict() {
        Verdict::Skipped => format!("({})", step.authenticator),
        _ => step.authenticator.clone(),
    });
    Ok(shown.collect::<Vec<_>>().join(" ").replace(BUILT_IN, "first"))
}

async fn wait_for_chain(cluster: &Cluster, expected: &str) -> Result<()> {
    for id in cluster.ids() {
        let client = cluster.client(id).await?;
        wait_at_most(&format!("`{expected}` on node {id}"), MAX_DELAY, async || {
            let chain = chain_on(&client).await?;
            anyhow::ensure!(chain == expected, "it is `{chain}`");
            Ok(Some(()))
        })
        .await?;
    }
    Ok(())
}

async fn move_to(client: &Client, request: Value) -> Result<Vec<String>, Status> {
    let request: v1::MoveAuthenticatorRequest =
        message(request).map_err(|error| Status::internal(error.to_string()))?;
    Ok(ids(&client.authenticators().r#move(request).await?.into_inner()))
}

async fn reorder(client: &Client, ids_in_order: &[&str]) -> Result<Vec<String>, Status> {
    let request = v1::ReorderAuthenticatorsRequest {
        ids: ids_in_order.iter().map(|id| (*id).to_owned()).collect(),
        ..v1::ReorderAuthenticatorsRequest::default()
    };
    Ok(ids(&client.authenticators().reorder(request).await?.into_inner()))
}

fn ids(chain: &v1::ListAuthenticatorsResponse) -> Vec<String> {
    chain.authenticators.iter().map(|one| one.id.clone()).collect()
}

async fn update(client: &Client, request: Value) -> Result<v1::Authenticator, Status> {
    let request: v1::UpdateAuthenticatorRequest =
        message(request).map_err(|error| Status::internal(error.to_string()))?;
    Ok(client.authenticators().update(request).await?.into_inner())
}

async fn delete(client: &Client, id: &str, if_revision: u64) -> Result<v1::DeleteAuthenticatorResponse, Status> {
    let request = v1::DeleteAuthenticatorRequest {
        id: id.into(),
        if_revision,
        ..v1::DeleteAuthenticatorRequest::default()
    };
    Ok(client.authenticators().delete(request).await?.into_inner())
}

fn refused<T: std::fmt::Debug>(response: Result<T, Status>) -> Status {
    match response {
        Err(status) => status,
        Ok(taken) => panic!("the request was accepted: {taken:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn authenticator_changes_reach_every_node() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let [one, two, three] = [
        cluster.client(1).await?,
        cluster.client(2).await?,
        cluster.client(3).await?,
    ];
    create_built_in(&one, json!({ "id": "b" })).await?;
    wait_for_chain(&cluster, "first b").await?;
    create_built_in(&two, json!({ "id": "c" })).await?;
    wait_for_chain(&cluster, "first b c").await?;

    set_enabled(&three, "b", false).await?;
    wait_for_chain(&cluster, "first (b) c").await?;
    set_enabled(&one, "b", true).await?;
    wait_for_chain(&cluster, "first b c").await?;

    assert_eq!(
        move_to(&two, json!({ "id": "c", "front": true })).await?,
        ["c", BUILT_IN, "b"]
    );
    wait_for_chain(&cluster, "c first b").await?;
    move_to(&three, json!({ "id": "c", "rear": true })).await?;
    wait_for_chain(&cluster, "first b c").await?;
    move_to(&one, json!({ "id": "c", "before": "b" })).await?;
    wait_for_chain(&cluster, "first c b").await?;
    move_to(&two, json!({ "id": BUILT_IN, "after": "b" })).await?;
    wait_for_chain(&cluster, "c b first").await?;
    assert_eq!(reorder(&three, &["b", BUILT_IN, "c"]).await?, ["b", BUILT_IN, "c"]);
    wait_for_chain(&cluster, "b first c").await?;

    let changed = update(
        &one,
        json!({ "authenticator": { "id": "b", "settings": { "user_id_type": "clientid" } } }),
    );
    let revision = changed.await?.revision;
    create_user_of(&two, "global", "b", "test", "by client id").await?;
    for id in cluster.ids() {
        let mut request = credentials("any", "by client id");
        request.min_revision = revision;
        let client = cluster.client(id).await?;
        wait_at_most(&format!("the new settings on node {id}"), MAX_DELAY, async || {
            let response = authenticate(&client, request.clone()).await?;
            Ok((response.decision() == Decision::Allow).then_some(()))
        })
        .await?;
    }

    let deleted = delete(&three, "b", 0).await?;
    assert_eq!((deleted.existed, deleted.users_deleted), (true, 1));
    wait_for_chain(&cluster, "first c").await?;
    let again = delete(&one, "b", 0).await?;
    assert_eq!((again.existed, again.users_deleted), (false, 0));
    create_built_in(&two, json!({ "id": "b", "settings": { "user_id_type": "clientid" } })).await?;
    wait_for_chain(&cluster, "first c b").await?;
    assert_eq!(cluster.agree().await?.users, 0);
    let after_deletion = login(&one, "any", "by client id").await?;
    assert_eq!(
        after_deletion.decision(),
        Decision::Deny,
        "the users were not deleted with their authenticator"
    );
    cluster.passed()
}

async fn an_incomplete_order_is_refused(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(cluster.follower().await?).await?;
    create_built_in(&client, json!({ "id": "b" })).await?;
    create_built_in(&client, json!({ "id": "c" })).await?;
    for (order, fault) in [
        (vec!["b", "c"], format!("missing: `{BUILT_IN}`")),
        (vec!["b", "c", BUILT_IN, "x"], "unknown: `x`".to_owned()),
        (vec!["b", "c", BUILT_IN, "b"], "named twice: `b`".to_owned()),
        (vec![], format!("missing: `b`, `c`, `{BUILT_IN}`")),
    ] {
        let status = refused(reorder(&client, &order).await);
        assert_eq!(status.code(), Code::InvalidArgument, "{order:?}: {status:?}");
        assert_eq!(faulty_fields(&status), ["ids"]);
        assert!(status.message().contains(&fault), "{order:?}: {}", status.message());
    }
    let after_itself = refused(move_to(&client, json!({ "id": "b", "after": "b" })).await);
    assert_eq!(after_itself.code(), Code::InvalidArgument);
    let before_unknown = refused(move_to(&client, json!({ "id": "b", "before": "x" })).await);
    assert_eq!(before_unknown.code(), Code::NotFound);
    let without_position = refused(move_to(&client, json!({ "id": "b" })).await);
    assert_eq!(faulty_fields(&without_position), ["position"]);
    wait_for_chain(cluster, "first b c").await?;
    for id in ["b", "c"] {
        delete(&client, id, 0).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_outdated_and_repeated_changes_are_not_applied() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    a_refused_update_lists_all_errors_and_keeps_the_running_settings(&cluster).await?;
    an_incomplete_order_is_refused(&cluster).await?;
    a_retried_change_is_applied_once(&cluster).await?;
    an_update_with_an_old_revision_is_refused(&cluster).await?;
    cluster.passed()
}

async fn an_update_with_an_old_revision_is_refused(cluster: &Cluster) -> Result<()> {
    let [one, two] = [cluster.client(1).await?, cluster.client(2).await?];
    let page = get_authenticator(&one, BUILT_IN).await?;
    let newer = update(
        &two,
        json!({
            "authenticator": { "id": BUILT_IN, "onFailure": "NEXT", "timeout": "7s" },
            "ifRevision": page.revision.to_string(),
        }),
    )
    .await?;
    assert!(newer.revision > page.revision);

    // An update of one field with an old revision.
    let off = set_enabled(&one, BUILT_IN, false).await?;
    let expected = v1::Authenticator {
        enabled: Some(false),
        revision: off.revision,
        updated_at: off.updated_at,
        warnings: off.warnings.clone(),
        ..newer.clone()
    };
    assert_eq!(off, expected);

    for status in [
        refused(delete(&one, BUILT_IN, page.revision).await),
        refused(
            update(
                &one,
                json!({
                    "authenticator": { "id": BUILT_IN, "enabled": true },
                    "ifRevision": newer.revision.to_string(),
                }),
            )
            .await,
        ),
        refused(
            one.authenticators()
                .set_enabled(v1::SetEnabledRequest {
                    id: BUILT_IN.into(),
                    enabled: true,
                    if_revision: page.revision,
                    ..v1::SetEnabledRequest::default()
                })
                .await,
        ),
    ] {
        assert_eq!(
            (status.code(), &*reason_of(&status)),
            (Code::Aborted, "REVISION_MISMATCH")
        );
    }
    // Only the response to the change says whom it has cut off.
    let mut stored = get_authenticator(&two, BUILT_IN).await?;
    stored.warnings.clone_from(&off.warnings);
    assert_eq!(stored, off);
    Ok(())
}

async fn a_retried_change_is_applied_once(cluster: &Cluster) -> Result<()> {
    let mut request = built_in_request(json!({ "id": "b" }))?;
    request.request_id = "create-b".into();
    let mut revisions = Vec::new();
    for id in cluster.ids() {
        let created = cluster
            .client(id)
            .await?
            .authenticators()
            .create(request.clone())
            .await?;
        revisions.push(created.into_inner().revision);
    }
    revisions.dedup();
    assert_eq!(revisions.len(), 1, "the nodes answered with {revisions:?}");
    let client = cluster.client(2).await?;
    let twice = client
        .authenticators()
        .create(built_in_request(json!({ "id": "b" }))?)
        .await;
    assert_eq!(refused(twice).code(), Code::AlreadyExists);

    // A retried deletion returns the same response, even if the authenticator exists again.
    create_user_of(&client, "global", "b", "ada", "lovelace").await?;
    let deletion = v1::DeleteAuthenticatorRequest {
        id: "b".into(),
        request_id: "delete-b".into(),
        ..v1::DeleteAuthenticatorRequest::default()
    };
    let first = client.authenticators().delete(deletion.clone()).await?.into_inner();
    assert_eq!((first.existed, first.users_deleted), (true, 1));
    create_built_in(&client, json!({ "id": "b" })).await?;
    let second = cluster
        .client(3)
        .await?
        .authenticators()
        .delete(deletion)
        .await?
        .into_inner();
    assert_eq!((second.existed, second.users_deleted), (true, 1));
    assert_eq!(second.revision, first.revision);
    wait_for_chain(cluster, "first b").await?;
    Ok(())
}

async fn a_refused_update_lists_all_errors_and_keeps_the_running_settings(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(cluster.follower().await?).await?;
    create_user(&client, "ada", "lovelace").await?;
    assert!(is_allowed(&client, "ada", "lovelace").await?);
    let before = get_authenticator(&client, BUILT_IN).await?;

    let invalid_settings = json!({
        "user_id_typ": "username",
        "password_hash_algorithm": { "name": "pbkdf2", "mac_fun": "md4", "iterations": 0 },
    });
    let invalid_fields = [
        "settings.password_hash_algorithm.iterations",
        "settings.password_hash_algorithm.mac_fun",
        "settings.user_id_typ",
    ];
    let update_of = |more: Value| {
        let mut authenticator = json!({ "id": BUILT_IN, "settings": invalid_settings });
        authenticator
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        json!({ "authenticator": authenticator })
    };
    let status = refused(update(&client, update_of(json!({ "timeout": "0.001s", "backend": "mysql" }))).await);
    assert_eq!(status.code(), Code::InvalidArgument);
    assert_eq!(
        faulty_fields(&status),
        [&["backend"][..], &invalid_fields[..], &["timeout"][..]].concat()
    );
    assert!(
        status.message().contains("did you mean `user_id_type`?"),
        "{}",
        status.message()
    );

    let mut creation = built_in_request(json!({ "id": "a b", "chain": "x/y", "settings": invalid_settings }))?;
    creation.authenticator.get_or_insert_default().on_failure = 9;
    let create = client.authenticators().create(creation).await;
    let fields = [&["chain", "id", "on_failure"][..], &invalid_fields[..]].concat();
    assert_eq!(faulty_fields(&refused(create)), fields);

    for (mask, fields) in [
        (json!(["id", "mechanism", "backend", "chain"]), vec!["update_mask"; 4]),
        (
            json!(["settings.user_id_type", "timeout"]),
            vec!["timeout", "update_mask"],
        ),
        (json!([]), vec!["update_mask"]),
    ] {
        let request = json!({ "authenticator": { "id": BUILT_IN }, "updateMask": { "paths": mask } });
        let status = refused(update(&client, request).await);
        assert_eq!(
            (status.code(), faulty_fields(&status)),
            (
                Code::InvalidArgument,
                fields.iter().map(|field| (*field).to_owned()).collect()
            ),
            "{mask}"
        );
    }

    assert_eq!(get_authenticator(&client, BUILT_IN).await?, before);
    for id in cluster.ids() {
        assert!(
            is_allowed(&cluster.client(id).await?, "ada", "lovelace").await?,
            "node {id}"
        );
    }
    wait_for("the old authenticator to count all logins", async || {
        let figures = authenticator_status(&client, BUILT_IN)
            .await?
            .total
            .context("no metrics")?;
        Ok(((figures.total, figures.success) == (4, 4)).then_some(()))
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_have_a_schema_and_risky_ones_cause_warnings() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    every_backend_publishes_its_settings_schema(&cluster).await?;
    risky_settings_cause_warnings(&cluster).await?;
    cluster.passed()
}

async fn every_backend_publishes_its_settings_schema(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    let kinds = client
        .authenticators()
        .list_backends(v1::ListBackendsRequest {})
        .await?
        .into_inner();
    let built_in = kinds
        .backends
        .iter()
        .find(|kind| kind.mechanism == "password_based" && kind.backend == "built_in_database")
        .context("no built-in database")?;
    let schema = serde_json::to_value(&built_in.settings_schema)?;
    let user_id_type = &schema["properties"]["user_id_type"];
    assert_eq!(user_id_type["default"], "username");
    assert!(user_id_type["title"].is_string() && user_id_type["description"].is_string());

    // Missing fields get the defaults of the schema.
    let created = create_built_in(&client, json!({ "id": "bare", "settings": {} })).await?;
    let settings = serde_json::to_value(&created.settings)?;
    for field in ["user_id_type", "password_hash_algorithm"] {
        assert_eq!(settings[field], schema["properties"][field]["default"], "{field}");
    }
    let same_id: v1::CreateAuthenticatorRequest = message(json!({
        "authenticator": { "mechanism": "password_based", "backend": "built_in_database" },
    }))?;
    let twice = client.authenticators().create(same_id).await;
    assert_eq!(refused(twice).code(), Code::AlreadyExists);
    let unknown = credentials("unknown", "x");
    let explained = explain(&client, unknown).await?;
    assert_eq!(
        explained.decision.map(|decision| decision.reason()),
        Some(Reason::UnknownUser)
    );
    Ok(())
}

async fn risky_settings_cause_warnings(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    let bcrypt = |rounds: u32| json!({ "password_hash_algorithm": { "name": "bcrypt", "salt_rounds": rounds } });
    let recommended = create_built_in(&client, json!({ "id": "b", "settings": bcrypt(12) })).await?;
    assert_eq!(recommended.warnings, Vec::<String>::new());
    let change = json!({ "authenticator": { "id": "b", "settings": bcrypt(13) } });
    let weaker = update(&client, change).await?;
    assert_eq!(weaker.warnings.len(), 1, "{:?}", weaker.warnings);
    assert_eq!(get_authenticator(&client, "b").await?, weaker);
    for rounds in [3, 17] {
        let change = json!({ "authenticator": { "id": "b", "settings": bcrypt(rounds) } });
        let status = refused(update(&client, change).await);
        assert_eq!(faulty_fields(&status), ["settings.password_hash_algorithm.salt_rounds"]);
    }
    Ok(())
}
