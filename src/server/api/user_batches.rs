//! The requests that change many users at once.

use std::collections::BTreeMap;

use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::batch_rotate_users_request::Keep;
use portcullis_model::auth::Secret;
use portcullis_store::command::KeptPassword;
use tonic::Request;

use super::convert::{RpcResult, duration_from, named_database, required, with_caller};
use super::users::UsersApi;
use crate::admin::{AdminError, BatchRotation, PasswordLength, Twins, op};

pub(super) async fn update(
    api: &UsersApi,
    request: Request<pb::BatchUpdateUsersRequest>,
    twins: Twins,
) -> RpcResult<pb::BatchUsersResponse> {
    let (caller, request) = with_caller(request)?;
    let owner = named_database(&request.chain, &request.authenticator, &request.namespace);
    let call = api
        .context
        .call(op::UpdateUser, caller, owner)?
        .twins(twins)?
        .request_id(request.request_id);
    let edit = required(request.edit, "edit").map_err(AdminError::from)?;
    Ok(api.bulk.edit_users(&call, request.user_ids, &edit).await?.into())
}

pub(super) async fn rotate(
    api: &UsersApi,
    request: Request<pb::BatchRotateUsersRequest>,
    twins: Twins,
) -> RpcResult<pb::BatchUsersResponse> {
    let (caller, request) = with_caller(request)?;
    let owner = named_database(&request.chain, &request.authenticator, &request.namespace);
    let kept = match request.keep() {
        Keep::Unspecified => None,
        Keep::Current => Some(KeptPassword::Current),
        Keep::Old => Some(KeptPassword::Old),
        Keep::Used => Some(KeptPassword::Used),
    };
    let call = api
        .context
        .call(op::RotateUser, caller, owner)?
        .twins(twins)?
        .request_id(request.request_id);
    let overlap = duration_from(request.overlap.unwrap_or_default(), "overlap").map_err(AdminError::from)?;
    let mut passwords = BTreeMap::new();
    for (at, user) in request.users.into_iter().enumerate() {
        if passwords.insert(user.user_id, Secret::new(user.password)).is_some() {
            return Err(AdminError::invalid(format!("users[{at}]"), "names a user a second time").into());
        }
    }
    let length = PasswordLength::or_default(request.password_length)
        .map_err(|why| AdminError::invalid("password_length", why))?;
    let rotation = BatchRotation { overlap, kept, length };
    Ok(api.bulk.rotate_users(&call, passwords, rotation).await?.into())
}

pub(super) async fn delete(
    api: &UsersApi,
    request: Request<pb::BatchDeleteUsersRequest>,
    twins: Twins,
) -> RpcResult<pb::BatchDeleteUsersResponse> {
    let (caller, request) = with_caller(request)?;
    let owner = named_database(&request.chain, &request.authenticator, &request.namespace);
    let call = api
        .context
        .call(op::DeleteUsers, caller, owner)?
        .twins(twins)?
        .request_id(request.request_id);
    Ok(api.users.delete_users(&call, request.user_ids).await?.into())
}
