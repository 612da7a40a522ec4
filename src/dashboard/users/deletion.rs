//! Deletes a user, and restores it.

use axum::response::Response;
use portcullis_model::auth::UserOwner;
use portcullis_server::admin::{AdminError, Twins, op};

use super::twins::{TwinOffer, TwinQuestion, chosen_twins, has_answer};
use crate::form::FormData;
use crate::urls;
use crate::urls::{OwnerInUrl, UserInUrl};
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// `POST /authenticators/{id}/users/{user}/delete`, with undo.
pub(crate) async fn delete(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    UserInUrl(user_id): UserInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let offer = TwinOffer::of_user(&session, &owner, &user_id, &|_| true);
    if !offer.is_empty() && !has_answer(&input) {
        let question = TwinQuestion {
            title: &format!("Delete {user_id}?"),
            verb: "Delete",
            url: &urls::user(&owner, &user_id, "/delete"),
            fields: &[],
            back: &urls::user(&owner, &user_id, ""),
        };
        return offer.ask(&session, &owner, &question);
    }
    Ok(delete_with_undo(&session, &owner, &user_id, chosen_twins(&input))
        .await?
        .redirect(&urls::of_owner(&owner, "/users")))
}

pub(crate) async fn delete_with_undo(
    session: &Session,
    owner: &UserOwner,
    user_id: &str,
    twins: Twins,
) -> Result<Flash, PageError> {
    let call = session.call(op::DeleteUsers, owner.clone())?.twins(twins)?;
    let deletion = session.admin().users.delete_user(&call, user_id).await?;
    let flash = session
        .flash_with_receipt(format!("{user_id} is deleted."), deletion.revision, deletion.claim)
        .await;
    Ok(flash.with_warnings(&deletion.warnings).with_undo(
        urls::of_owner(owner, "/users/restore"),
        &[("user_id", user_id), ("deletion", &deletion.revision.to_string())],
    ))
}

/// `POST /authenticators/{id}/users/restore`.
pub(crate) async fn restore(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::RestoreUser, owner.clone())?;
    let user_id = input.text("user_id");
    let deletion = input.number("deletion").unwrap_or_default();
    let restored = session.admin().users.restore_user(&call, user_id, deletion).await;
    let flash = match restored {
        Ok(_) => Flash::new(format!("{user_id} is restored.")),
        Err(AdminError::NotFound { kind, .. }) if kind == "deleted user" => {
            Flash::warning("This user can no longer be restored.")
        }
        Err(error) => return Err(error.into()),
    };
    Ok(flash.redirect(&urls::of_owner(&owner, "/users")))
}
