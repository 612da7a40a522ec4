//! Disables or enables one user.

use axum::response::Response;
use portcullis_server::admin::{UserPatch, op};

use super::twins::{TwinOffer, TwinQuestion, chosen_twins, has_answer};
use crate::form::FormData;
use crate::urls;
use crate::urls::{OwnerInUrl, UserInUrl};
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// `POST /authenticators/{id}/users/{user}/disabled`.
pub(crate) async fn set_disabled(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    UserInUrl(name): UserInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::UpdateUser, owner)?.twins(chosen_twins(&input))?;
    let owner = call.target().clone();
    let page = urls::user(&owner, &name, "");
    let Ok(disabled) = input.text("disabled").parse::<bool>() else {
        return Err(PageError::invalid_request(
            "The field `disabled` must be true or false.",
        ));
    };
    let offer = TwinOffer::of_user(&session, &owner, &name, &|twin| twin.is_disabled() != disabled);
    if !offer.is_empty() && !has_answer(&input) {
        let verb = if disabled { "Disable" } else { "Enable" };
        let question = TwinQuestion {
            title: &format!("{verb} {name}?"),
            verb,
            url: &urls::user(&owner, &name, "/disabled"),
            fields: &[("disabled", input.text("disabled"))],
            back: &page,
        };
        return offer.ask(&session, &owner, &question);
    }

    let patch = UserPatch {
        disabled: Some(disabled),
        ..UserPatch::default()
    };
    let user = session.admin().users.update_user(&call, &name, patch).await?;
    let state = if disabled { "disabled" } else { "enabled" };
    let flash = session.flash_about(format!("{name} is {state}."), &user).await;
    Ok(flash.redirect(&page))
}
