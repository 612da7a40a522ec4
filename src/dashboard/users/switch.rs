//! Disables or enables one user, and offers to disable the other users of its name too.

use axum::response::Response;
use maud::html;
use portcullis_model::auth::UserOwner;
use portcullis_server::admin::{User, UserPatch, op};
use portcullis_server::words;

use crate::form::FormData;
use crate::ui::{Button, Tone, banner, hidden, link};
use crate::urls;
use crate::urls::{OwnerInUrl, UserInUrl};
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// `POST /authenticators/{id}/users/{user}/disabled`.
pub(crate) async fn set_disabled(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    UserInUrl(name): UserInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let owner = session.call(op::UpdateUser, owner)?.target().clone();
    let page = urls::user(&owner, &name, "");
    let Ok(disabled) = input.text("disabled").parse::<bool>() else {
        return Err(PageError::invalid_request(
            "The field `disabled` must be true or false.",
        ));
    };
    if !disabled {
        store(&session, &owner, &name, disabled).await?;
        return Ok(Flash::new(format!("{name} is enabled.")).redirect(&page));
    }

    let others: Vec<_> = session
        .namesakes(&owner, &name)
        .into_iter()
        .map(|(other, _)| other)
        .collect();
    if !others.is_empty() && !input.has("scope") {
        return ask_for_scope(&session, &owner, &name, &others);
    }
    if input.text("scope") == "all" {
        for other in &others {
            // The receipt names a user that this has failed for.
            let _ = store(&session, other, &name, disabled).await;
        }
    }
    let user = store(&session, &owner, &name, disabled).await?;
    Ok(session
        .flash_about(format!("{name} is disabled."), &user)
        .await
        .redirect(&page))
}

async fn store(session: &Session, owner: &UserOwner, name: &str, disabled: bool) -> Result<User, PageError> {
    let call = session.call(op::UpdateUser, owner.clone())?;
    let patch = UserPatch {
        disabled: Some(disabled),
        ..UserPatch::default()
    };
    Ok(session.admin().update_user(&call, name, patch).await?)
}

fn ask_for_scope(
    session: &Session,
    owner: &UserOwner,
    name: &str,
    others: &[UserOwner],
) -> Result<Response, PageError> {
    let authenticator = session.database(owner)?;
    let databases: Vec<_> = others
        .iter()
        .map(|other| words::authenticator(other.authenticator_id()))
        .collect();
    let body = html! {
        (banner(Tone::Warn, &html! { (name) " can also log in through " strong { (databases.join(" and ")) } "." }, None))
        form.actions method="post" action=(urls::user(owner, name, "/disabled")) {
            (hidden("disabled", "true"))
            (Button::primary("Disable everywhere").value("scope", "all"))
            (Button::new(&format!("Disable only in {}", authenticator.name())).value("scope", "one"))
            (link(&urls::user(owner, name, ""), "Cancel"))
        }
    };
    Ok(session.page(authenticator.user_page(session, owner, &format!("Disable {name}?"), &body)))
}
