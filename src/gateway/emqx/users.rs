//! `/authentication/ID/users`: built-in users.

use axum::http::StatusCode;
use pbjson_types::FieldMask;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::users_client::UsersClient;
use portcullis_model::text::non_empty;
use portcullis_server::admin::Twins;
use serde::Deserialize;
use serde_json::{Value, json};

use super::lenient::SentFlag;
use super::paging::{NumberedPage, PAGE_SIZE};
use super::request::{EmqxCall, EmqxResult, bad_request, no_content, ok};
use crate::channel::{Channel, json_response};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SentUser {
    user_id: String,
    password: String,
    is_superuser: Option<SentFlag>,
    namespace: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SentUserChange {
    password: String,
    is_superuser: Option<SentFlag>,
    namespace: Option<String>,
}

#[derive(Deserialize)]
struct InNamespace {
    namespace: Option<String>,
}

fn client(call: &EmqxCall) -> UsersClient<Channel> {
    UsersClient::new(call.channel.clone()).max_decoding_message_size(usize::MAX)
}

pub(super) async fn list(call: EmqxCall) -> EmqxResult {
    let mut page = NumberedPage::of(&call.query)?;
    let is_superuser = match call.query.get("is_superuser").as_str() {
        "" => None,
        "true" => Some(true),
        "false" => Some(false),
        _ => return Err(bad_request("`is_superuser` must be true or false")),
    };
    let mut request = pb::ListUsersRequest {
        authenticator: call.path("id"),
        namespace: call.query.get("ns"),
        contains: call.query.get("like_user_id"),
        is_superuser,
        page_size: PAGE_SIZE,
        ..Default::default()
    };
    // The service knows the length only of a list without filters. A search by name gets no count. A list that is filtered by
    // `is_superuser` is read to its end, to count it.
    let has_count = request.contains.is_empty();
    let must_count = has_count && request.is_superuser.is_some();
    loop {
        let found = client(&call).list(request.clone()).await?.into_inner();
        page.add(&found.users, shown);
        if found.next_page_token.is_empty() || (page.has_next() && !must_count) {
            let count = found.total_size.max(page.seen());
            return ok(&page.to_json(has_count.then_some(count)));
        }
        request.page_token = found.next_page_token;
    }
}

pub(super) async fn get(call: EmqxCall) -> EmqxResult {
    let request = pb::GetUserRequest {
        authenticator: call.path("id"),
        namespace: call.query.get("ns"),
        user_id: call.path("name"),
        ..Default::default()
    };
    ok(&shown(client(&call).get(request).await?.get_ref()))
}

pub(super) async fn create(mut call: EmqxCall) -> EmqxResult {
    let SentUser {
        user_id,
        password,
        is_superuser,
        namespace,
    } = call.json().await?;
    let user = Some(pb::User {
        authenticator: call.path("id"),
        namespace: call.query.namespace(namespace)?,
        user_id,
        is_superuser: is_superuser.is_some_and(|SentFlag(flag)| flag),
        ..Default::default()
    });
    let request = pb::CreateUserRequest {
        user,
        password: Some(plain(password)),
        ..Default::default()
    };
    let user = client(&call).create(request).await?.into_inner();
    call.warnings.add(&user.warnings);
    let namespace = non_empty(user.namespace);
    Ok(json_response(
        StatusCode::CREATED,
        &json!({"user_id": user.user_id, "is_superuser": user.is_superuser, "namespace": namespace}),
    ))
}

pub(super) async fn update(mut call: EmqxCall, twins: Twins) -> EmqxResult {
    let SentUserChange {
        password,
        is_superuser,
        namespace,
    } = call.json().await?;
    let mut paths = vec!["password".to_owned()];
    if is_superuser.is_some() {
        paths.push("is_superuser".to_owned());
    }
    let user = pb::User {
        authenticator: call.path("id"),
        namespace: call.query.namespace(namespace)?,
        user_id: call.path("name"),
        is_superuser: is_superuser.is_some_and(|SentFlag(flag)| flag),
        ..Default::default()
    };
    let request = pb::UpdateUserRequest {
        user: Some(user),
        password: Some(plain(password)),
        update_mask: Some(FieldMask { paths }),
        ..Default::default()
    };
    let response = match twins {
        Twins::Untouched => client(&call).update(request).await,
        Twins::Included => client(&call).update_with_twins(request).await,
    };
    let updated = response?.into_inner();
    call.warnings.add(&updated.warnings);
    ok(&shown(&updated))
}

pub(super) async fn delete(mut call: EmqxCall, twins: Twins) -> EmqxResult {
    let InNamespace { namespace } = call.json().await?;
    let request = pb::DeleteUserRequest {
        authenticator: call.path("id"),
        namespace: call.query.namespace(namespace)?,
        user_id: call.path("name"),
        ..Default::default()
    };
    let deleted = match twins {
        Twins::Untouched => client(&call).delete(request).await,
        Twins::Included => client(&call).delete_with_twins(request).await,
    };
    call.warnings.add(&deleted?.get_ref().warnings);
    no_content()
}

fn plain(password: String) -> pb::NewPassword {
    pb::NewPassword {
        password: Some(password),
        ..Default::default()
    }
}

/// EMQX has no disabled users, so only these get a further field.
fn shown(user: &pb::User) -> Value {
    if user.disabled {
        return json!({"user_id": user.user_id, "is_superuser": user.is_superuser, "disabled": true});
    }
    json!({"user_id": user.user_id, "is_superuser": user.is_superuser})
}
