//! The requests that change one user, with or without its twins.

use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::rotate_user_request::Keep;
use tonic::Request;

use super::convert::{RpcResult, duration_from, named_database, required, revision_from, with_caller};
use super::new_password::new_password;
use super::users::{UsersApi, database_of, message, patch};
use crate::admin::{AdminError, Twins, UserRotation, op};

pub(super) async fn update(
    api: &UsersApi,
    request: Request<pb::UpdateUserRequest>,
    twins: Twins,
) -> RpcResult<pb::User> {
    let (caller, request) = with_caller(request)?;
    let call = api
        .context
        .call(op::UpdateUser, caller, database_of(request.user.as_ref()))?;
    let call = call
        .twins(twins)?
        .request_id(request.request_id)
        .if_revision(revision_from(request.if_revision));
    let user = required(request.user, "user").map_err(AdminError::from)?;
    let user_id = user.user_id.clone();
    let patch = patch(user, request.password, &request.update_mask.unwrap_or_default().paths)?;
    Ok(message(api.users.update_user(&call, &user_id, patch).await?).into())
}

pub(super) async fn rotate(
    api: &UsersApi,
    request: Request<pb::RotateUserRequest>,
    twins: Twins,
) -> RpcResult<pb::User> {
    let (caller, request) = with_caller(request)?;
    let owner = named_database(&request.chain, &request.authenticator, &request.namespace);
    let keep = request.keep();
    let call = api
        .context
        .call(op::RotateUser, caller, owner)?
        .twins(twins)?
        .request_id(request.request_id)
        .if_revision(revision_from(request.if_revision));
    let rotation = UserRotation {
        password: new_password(request.password.unwrap_or_default()).map_err(AdminError::from)?,
        overlap: duration_from(request.overlap.unwrap_or_default(), "overlap").map_err(AdminError::from)?,
        also_in: request.also_in,
        keeps_old: match keep {
            Keep::Unspecified => None,
            Keep::Current => Some(false),
            Keep::Old => Some(true),
        },
    };
    Ok(message(api.users.rotate_user(&call, &request.user_id, rotation).await?).into())
}

pub(super) async fn delete(
    api: &UsersApi,
    request: Request<pb::DeleteUserRequest>,
    twins: Twins,
) -> RpcResult<pb::DeleteUserResponse> {
    let (caller, request) = with_caller(request)?;
    let owner = named_database(&request.chain, &request.authenticator, &request.namespace);
    let call = api
        .context
        .call(op::DeleteUsers, caller, owner)?
        .twins(twins)?
        .request_id(request.request_id)
        .if_revision(revision_from(request.if_revision));
    Ok(api.users.delete_user(&call, &request.user_id).await?.into())
}
