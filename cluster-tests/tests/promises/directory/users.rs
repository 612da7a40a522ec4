//! Management of users.

mod bulk;
mod lists;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use cluster_tests::calls::{
    BUILT_IN, create_user, credentials, delete_user, export, import, list_users, login, message, new_user, sha256_file,
};
use cluster_tests::{Cluster, node_binary};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::import_users_header::Format;
use serde_json::{Value, json};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// Updates a user with a request in protobuf JSON.
async fn update(client: &Client, request: Value) -> Result<v1::User, Status> {
    let request: v1::UpdateUserRequest = message(request).map_err(|error| Status::internal(error.to_string()))?;
    Ok(client.users().update(request).await?.into_inner())
}

/// Reason of a denial for the client and for operators.
async fn reasons(client: &Client, name: &str, password: &str) -> Result<(v1::Reason, v1::Reason)> {
    let response = login(client, name, password).await?;
    assert_eq!(response.decision(), v1::Decision::Deny);
    assert_eq!((response.is_superuser, response.client_attrs.len()), (false, 0));
    let explained = client.login().explain(credentials(name, password)).await?.into_inner();
    let step = explained.steps.first().context("no step")?.clone();
    Ok((response.reason(), step.reason()))
}

/// Status code and first invalid field.
fn first_error<T>(response: Result<T, Status>) -> (Code, String) {
    let Err(status) = response else {
        return (Code::Ok, String::new());
    };
    let details = status.get_error_details();
    let violations = details.bad_request().map(|bad| bad.field_violations.clone());
    let field = violations.unwrap_or_default().into_iter().next().map(|one| one.field);
    (status.code(), field.unwrap_or_default())
}

fn invalid(field: &str) -> (Code, String) {
    (Code::InvalidArgument, field.into())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_are_changed_and_deleted_on_every_node() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    user_changes_apply_to_the_next_login_on_every_node(&cluster).await?;
    many_users_are_deleted_at_once(&cluster).await?;
    cluster.passed()
}

async fn user_changes_apply_to_the_next_login_on_every_node(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(cluster.follower().await?).await?;
    create_user(&client, "ada", "lovelace").await?;
    let change = |mask: &'static [&str], mut user: Value| {
        user["userId"] = "ada".into();
        let request = json!({"user": user, "updateMask": {"paths": mask}});
        let (client, cluster) = (&client, cluster);
        async move {
            update(client, request).await?;
            cluster.agree().await
        }
    };
    change(
        &["is_superuser", "attributes"],
        json!({"isSuperuser": true, "attributes": {"tenant": "a", "": "x"}}),
    )
    .await
    .expect_err("an attribute without a name was accepted");
    change(
        &["is_superuser", "attributes"],
        json!({"isSuperuser": true, "attributes": {"tenant": "a"}}),
    )
    .await?;
    for id in cluster.ids() {
        let response = login(&cluster.client(id).await?, "ada", "lovelace").await?;
        assert_eq!(
            (response.decision(), response.is_superuser),
            (v1::Decision::Allow, true)
        );
        assert_eq!(response.client_attrs.get("tenant").map(String::as_str), Some("a"));
    }
    use v1::Reason::{BadUsernameOrPassword, CredentialExpired, UserDisabled};
    change(&["disabled"], json!({"disabled": true})).await?;
    for id in cluster.ids() {
        let found = reasons(&cluster.client(id).await?, "ada", "lovelace").await?;
        assert_eq!(found, (BadUsernameOrPassword, UserDisabled), "node {id}");
    }
    change(
        &["disabled", "expires_at"],
        json!({"expiresAt": "2001-02-03T04:05:06Z"}),
    )
    .await?;
    for id in cluster.ids() {
        let found = reasons(&cluster.client(id).await?, "ada", "lovelace").await?;
        assert_eq!(found, (BadUsernameOrPassword, CredentialExpired), "node {id}");
        let found = reasons(&cluster.client(id).await?, "ada", "wrong").await?;
        assert_eq!(found, (BadUsernameOrPassword, BadUsernameOrPassword), "node {id}");
    }
    change(
        &["expires_at", "attributes"],
        json!({"expiresAt": "2099-01-01T00:00:00Z"}),
    )
    .await?;
    let response = login(&client, "ada", "lovelace").await?;
    assert!(
        response.decision() == v1::Decision::Allow && response.expire_at.is_some() && response.client_attrs.is_empty()
    );
    change(&["expires_at"], json!({})).await?;
    let response = login(&client, "ada", "lovelace").await?;
    assert_eq!((response.decision(), response.expire_at), (v1::Decision::Allow, None));
    assert!(response.is_superuser, "the superuser flag was lost");
    delete_user(&client, "ada").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_fields_are_validated_and_lists_are_filtered() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    user_lists_are_filtered(&cluster).await?;
    invalid_user_fields_are_refused(&cluster).await?;
    cluster.passed()
}

async fn invalid_user_fields_are_refused(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    let ada = create_user(&client, "ada", "lovelace").await?;
    let both = json!({"password": "x", "passwordHash": "ab"});
    for (request, field) in [
        (json!({"user": {"userId": "ada"}}), "update_mask"),
        (
            json!({"user": {"userId": "ada"}, "updateMask": {"paths": ["hash"]}}),
            "update_mask",
        ),
        (
            json!({"user": {"userId": "ada"}, "updateMask": {"paths": ["password"]}}),
            "password",
        ),
        (json!({"user": {"userId": "ada"}, "password": both}), "password"),
        (
            json!({"user": {"userId": ""}, "updateMask": {"paths": ["disabled"]}}),
            "user_id",
        ),
    ] {
        assert_eq!(
            first_error(update(&client, request.clone()).await),
            invalid(field),
            "{request}"
        );
    }
    let list = list_users(&client, v1::ListUsersRequest::default()).await?;
    assert_eq!(list, [ada], "a refused change was applied");

    let (longest, too_long) = ("é".repeat(256), format!("{}x", "é".repeat(256)));
    for wrong in ["", "a\nb", "a\u{7f}", "a\u{85}", &too_long] {
        assert_eq!(
            first_error(create_user(&client, wrong, "x").await),
            invalid("user_id"),
            "{wrong:?}"
        );
    }
    // Names are compared byte by byte.
    let names = ["Ada", "ada ", " ada", "zo\u{eb}", "zoe\u{308}", &longest];
    for name in names {
        create_user(&client, name, name).await?;
    }
    for name in names {
        let request = v1::GetUserRequest {
            user_id: name.into(),
            ..v1::GetUserRequest::default()
        };
        assert_eq!(client.users().get(request).await?.into_inner().user_id, name);
        assert_eq!(
            login(&client, name, name).await?.decision(),
            v1::Decision::Allow,
            "{name:?}"
        );
        delete_user(&client, name).await?;
    }
    let list = list_users(&client, v1::ListUsersRequest::default()).await?;
    assert_eq!(list.len(), 1);
    Ok(())
}

async fn many_users_are_deleted_at_once(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(cluster.follower().await?).await?;
    for name in ["ada", "bob", "cid"] {
        create_user(&client, name, name).await?;
    }
    let request = |names: &[&str]| v1::BatchDeleteUsersRequest {
        user_ids: names.iter().map(|name| (*name).to_owned()).collect(),
        request_id: "delete-1".into(),
        ..v1::BatchDeleteUsersRequest::default()
    };
    let names = ["cid", "ada", "unknown", "ada"];
    let deleted = client.users().batch_delete(request(&names)).await?.into_inner();
    assert_eq!(
        (deleted.deleted, deleted.missing),
        (2, 1),
        "a repeated name was counted twice"
    );
    create_user(&client, "ada", "ada").await?;
    cluster.agree().await?;
    let other_client = cluster.client(cluster.leader().await?).await?;
    let again = other_client.users().batch_delete(request(&names)).await?.into_inner();
    assert_eq!(
        (again.revision, again.deleted),
        (deleted.revision, 2),
        "the repeated request was applied again"
    );
    assert!(
        again.warnings[0].starts_with("`ada`: the user has changed again"),
        "{again:?}"
    );
    cluster.agree().await?;
    for id in cluster.ids() {
        let remaining = list_users(&cluster.client(id).await?, v1::ListUsersRequest::default()).await?;
        let remaining: Vec<_> = remaining.iter().map(|user| user.user_id.as_str()).collect();
        assert_eq!(remaining, ["ada", "bob"], "node {id}");
    }

    for wrong in [vec![], vec!["x"; 1001]] {
        assert_eq!(
            first_error(client.users().batch_delete(request(&wrong)).await),
            invalid("user_ids")
        );
    }
    let nameless = client.users().batch_delete(request(&["bob", ""])).await;
    assert_eq!(first_error(nameless), invalid("user_ids[1]"));
    let other_client = v1::BatchDeleteUsersRequest {
        authenticator: "none".into(),
        request_id: String::new(),
        ..request(&["bob"])
    };
    assert_eq!(
        first_error(client.users().batch_delete(other_client).await).0,
        Code::NotFound
    );
    Ok(())
}

const PERMANENT_USERS: usize = 2000;

fn permanent_user(n: usize) -> String {
    format!("user-{n:05}")
}

/// Creates and deletes users until `stop` is set. Returns how many were created.
async fn create_and_delete(client: &Client, seed: usize, stop: &AtomicBool) -> Result<usize> {
    let mut count = 0;
    while !stop.load(Ordering::Relaxed) {
        let name = format!(
            "{}-visitor-{seed}",
            permanent_user((count * 769 + seed * 31) % PERMANENT_USERS)
        );
        client.users().create(new_user(&name, "x", "")).await?;
        count += 1;
        if count % 3 != 0 {
            delete_user(client, &name).await?;
        }
    }
    Ok(count)
}

/// Checks that names are sorted and that all stable users are present.
fn check_names(names: &[String]) -> Result<()> {
    ensure!(
        names.is_sorted_by(|one, other| one < other),
        "the names are not sorted or not unique"
    );
    let names: BTreeSet<_> = names.iter().cloned().collect();
    for n in 0..PERMANENT_USERS {
        ensure!(names.contains(&permanent_user(n)), "{} is missing", permanent_user(n));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_and_exports_are_complete_during_changes() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let mut file = "user_id,password_hash,salt\n".to_owned();
    for n in 0..PERMANENT_USERS {
        file.push_str(&format!("{},{},x\n", permanent_user(n), "ab".repeat(32)));
    }
    let leader = cluster.client(cluster.leader().await?).await?;
    let done = import(&leader, sha256_file(Format::Csv), Bytes::from(file)).await?;
    assert_eq!(done.created, PERMANENT_USERS as u64);
    let reader = cluster.client(cluster.follower().await?).await?;
    let stop = AtomicBool::new(false);
    let reading = async {
        for _ in 0..3 {
            let request = v1::ListUsersRequest {
                page_size: 100,
                ..v1::ListUsersRequest::default()
            };
            let listed = list_users(&reader, request).await?;
            check_names(&listed.into_iter().map(|user| user.user_id).collect::<Vec<_>>()).context("list")?;
            let (file, users) = export(&reader, BUILT_IN, v1::UserFileFormat::Ndjson).await?;
            let names = names_in(&file)?;
            assert_eq!(names.len() as u64, users);
            check_names(&names).context("export")?;
        }
        stop.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    let writers = futures_util::future::try_join(
        create_and_delete(&leader, 1, &stop),
        create_and_delete(&reader, 2, &stop),
    );
    let ((), count) = tokio::try_join!(reading, writers)?;
    assert!(count.0 > 0 && count.1 > 0);

    cluster.agree().await?;
    let request = v1::ListUsersRequest {
        prefix: "user-001".into(),
        page_size: 7,
        ..v1::ListUsersRequest::default()
    };
    let all = list_users(&reader, request.clone()).await?;
    let page = reader.users().list(request).await?.into_inner();
    assert_eq!(page.total_size, all.len() as u64);
    assert!(all.len() >= 100 && page.users.len() == 7);
    cluster.passed()
}

fn names_in(ndjson: &[u8]) -> Result<Vec<String>> {
    let name = |line: &str| {
        let user: Value = serde_json::from_str(line)?;
        let name = user.get("user_id").and_then(Value::as_str);
        Ok(name.context("no name")?.to_owned())
    };
    std::str::from_utf8(ndjson)?.lines().map(name).collect()
}

async fn user_lists_are_filtered(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    for name in ["ada", "adam", "bob", "madam"] {
        create_user(&client, name, "x").await?;
    }
    update(&client, json!({"user": {"userId": "madam", "isSuperuser": true}})).await?;
    let list = async |request: Value| {
        let users = list_users(&client, message(request)?).await?;
        anyhow::Ok(users.into_iter().map(|user| user.user_id).collect::<Vec<_>>())
    };
    assert_eq!(list(json!({"prefix": "ada", "pageSize": 1})).await?, ["ada", "adam"]);
    assert_eq!(
        list(json!({"contains": "dam", "pageSize": 1})).await?,
        ["adam", "madam"]
    );
    assert_eq!(list(json!({"isSuperuser": true})).await?, ["madam"]);
    assert_eq!(
        list(json!({"contains": "a", "isSuperuser": false})).await?,
        ["ada", "adam"]
    );
    assert_eq!(list(json!({"prefix": "c"})).await?, [""; 0]);
    for name in ["ada", "adam", "bob", "madam"] {
        delete_user(&client, name).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unfilled_placeholder_as_a_new_password_causes_a_warning() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    cluster_tests::calls::create_user(&cluster.client(1).await?, "ada", "lovelace").await?;
    let shell = crate::command_line::shell::Shell::new(&cluster, 1)?;
    for (password, has_warning) in [("${DEVICE_SECRET}", true), ("x${y", false)] {
        let output = shell
            .run(&format!("user update ada --password-stdin <<< {password}"))
            .await?;
        let notes = String::from_utf8(output.stderr)?;
        assert!(output.status.success() && !notes.contains(password), "{notes}");
        assert_eq!(notes.contains("not filled in"), has_warning, "{notes}");
    }
    cluster.passed()
}
