//! Rotates the password of a user, and shows a generated one.

use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::Timestamp;
use portcullis_model::fields::parse_duration;
use portcullis_server::admin::{NewPassword, User, UserPatch, UserRotation, op};

use super::credentials::{end_time, noun, usage_sentence};
use super::fields::read_password;
use super::password_length::{length_field, read_length};
use super::pin::{pin_field, read_pin};
use super::twins::{TwinOffer, chosen_twins};
use crate::authenticators::backend_status::AuthenticatorDetails;
use crate::form::FormData;
use crate::ui::{
    Button, Field, FormErrors, Tone, banner, checkbox, copyable, hidden, link, password, radio_buttons, select,
};
use crate::urls;
use crate::urls::{OwnerInUrl, UserInUrl};
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(super) const OVERLAPS: [(&str, &str); 5] = [
    ("7d", "For 7 days"),
    ("1h", "For 1 hour"),
    ("1d", "For 1 day"),
    ("30d", "For 30 days"),
    ("0s", "No longer; disconnect its clients"),
];
const CONTROLS: [(&str, &str); 4] = [
    ("password.generate", "generate"),
    ("password.certificate_sha256", "certificate_sha256"),
    ("password", "password"),
    ("keep", "keep"),
];

pub(crate) fn generate_field(form: &FormData, errors: &FormErrors) -> Markup {
    let field = Field::new("generate", "Generate instead").help("Shown once. Such passwords are checked fastest.");
    html! {
        (checkbox(field.errors(errors), form.has("generate")))
        div.for-generate { (length_field(read_length(form))) }
    }
}

pub(super) fn action_name(user: &User) -> &'static str {
    match user.certificate_sha256.as_deref() {
        None => "Rotate password",
        Some("") => "Pin certificate",
        Some(_) => "Rotate certificate",
    }
}

fn credential_twins(session: &Session, user: &User) -> TwinOffer {
    TwinOffer::of_user(session, &user.key.owner(), &user.key.user_id, &|twin| {
        twin.has_like_credential
    })
}

/// Asks which credential stays, because a user has at most two.
fn keep_field(field: Field<'_>, user: &User, until: Timestamp) -> Markup {
    let noun = noun(user);
    let current = format!("The current {noun}, which has no end");
    let old = format!("The old {noun}, which would end on {}", end_time(until));
    let usage = if user.uses_old_password {
        "No login with the current one is recorded."
    } else {
        "The last login used the current one."
    };
    let help =
        format!("The last rotation is not over. Keep the {noun} that the device has; the other ends now. {usage}");
    radio_buttons(field.help(&help), &[("current", &current), ("old", &old)])
}

/// Shows a generated password, which no other response does.
pub(crate) fn password_page(
    session: &Session,
    authenticator: &AuthenticatorDetails,
    user: &User,
    receipt: &Flash,
) -> Response {
    let owner = user.key.owner();
    let generated = user
        .generated
        .as_ref()
        .map(|password| String::from_utf8_lossy(password.expose()));
    let body = html! {
        section.stack {
            (banner(Tone::Ok, &html! { strong { "This password is shown once." } " Copy it now. " @if !receipt.is_warning { (receipt.text) } }, None))
            @if receipt.is_warning { (banner(Tone::Warn, &html! { (receipt.text) }, None)) }
            (copyable("password", "Password", &generated.unwrap_or_default()))
            p { (link(&urls::user(&owner, &user.key.user_id, ""), "Done")) }
        }
    };
    session.page(authenticator.user_page(session, &owner, &user.key.user_id, &body))
}

/// `GET /authenticators/{id}/users/{user}/rotate`.
pub(crate) async fn form(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    UserInUrl(user_id): UserInUrl,
) -> Result<Response, PageError> {
    session.require(op::RotateUser)?;
    page(
        &session,
        &session.admin().local_user(&owner, &user_id)?,
        &FormData::default(),
        &FormErrors::default(),
    )
}

fn page(session: &Session, user: &User, form: &FormData, errors: &FormErrors) -> Result<Response, PageError> {
    let owner = user.key.owner();
    let name = &user.key.user_id;
    let errors = &errors.at_controls(&CONTROLS);
    let authenticator = session.database(&owner)?;
    let overlap_label = match user.certificate_sha256.as_deref() {
        Some("") => "Other certificates work".to_owned(),
        _ => format!("Old {} works", noun(user)),
    };
    let field = |name, label| Field::new(name, label).value(form.text(name)).errors(errors);
    let body = html! {
        (errors.summary())
        form.form method="post" action=(urls::user(&owner, name, "/rotate")) {
            @if authenticator.has_certificates() {
                (pin_field(form, errors, ""))
            } @else {
                (password(field("password", "New password").autocomplete("new-password")))
                (generate_field(form, errors))
            }
            (credential_twins(session, user).field(errors.is_empty() || form.has("twins")))
            (select(field("overlap", &overlap_label).help("The time that you have to update the device."), &OVERLAPS))
            @if let Some(until) = user.old_password_until { (keep_field(field("keep", "Keep as the old one"), user, until)) }
            div.foot {
                (Button::primary(action_name(user)).disabled(session.why_disabled(op::RotateUser)))
                (link(&urls::user(&owner, name, ""), "Cancel"))
            }
        }
    };
    Ok(session.page(
        authenticator
            .user_page(session, &owner, &format!("{} of {name}", action_name(user)), &body)
            .refused(!errors.is_empty()),
    ))
}

/// `POST /authenticators/{id}/users/{user}/rotate`.
pub(crate) async fn rotate(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    UserInUrl(user_id): UserInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session
        .call(op::RotateUser, owner.clone())?
        .twins(chosen_twins(&input))?;
    let overlap = parse_duration(input.text("overlap")).map_err(PageError::invalid_request)?;
    let mut errors = FormErrors::default();
    let certificate_sha256 = read_pin(&input, &user_id, &mut errors);
    if !errors.is_empty() {
        return page(
            &session,
            &session.admin().local_user(&owner, &user_id)?,
            &input,
            &errors,
        );
    }
    let rotation = UserRotation {
        password: NewPassword {
            certificate_sha256,
            ..read_password(&input)
        },
        overlap,
        also_in: Vec::new(),
        keeps_old: input.has("keep").then(|| input.text("keep") == "old"),
    };

    let user = match session.admin().users.rotate_user(&call, &user_id, rotation).await {
        Ok(user) => user,
        Err(error) => {
            return page(
                &session,
                &session.admin().local_user(&owner, &user_id)?,
                &input,
                &FormErrors::from(&error),
            );
        }
    };

    let text = format!("{user_id} has a new {}.", noun(&user));
    let flash = session
        .flash_with_receipt(text, user.revision, user.claim.as_deref().cloned())
        .await
        .with_warnings(&user.warnings);
    Ok(match user.generated {
        Some(_) => password_page(&session, &session.database(&owner)?, &user, &flash),
        None => flash.redirect(&urls::user(&owner, &user_id, "")),
    })
}

/// `GET /authenticators/{id}/users/{user}/end-rotation`.
pub(crate) async fn confirm_end(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    UserInUrl(user_id): UserInUrl,
) -> Result<Response, PageError> {
    session.require(op::UpdateUser)?;
    let user = session.admin().local_user(&owner, &user_id)?;
    let back = urls::user(&owner, &user_id, "");
    if user.old_password_until.is_none() {
        return Ok(Flash::new("The rotation has ended.").redirect(&back));
    }
    let noun = noun(&user);
    let effect = html! { strong { "The old " (noun) " stops working now." } " " (usage_sentence(&user)) };
    let body = html! {
        (banner(Tone::Warn, &effect, None))
        form.form.stacked method="post" action=(urls::user(&owner, &user_id, "/end-rotation")) {
            (hidden("revision", &user.revision.to_string()))
            (credential_twins(&session, &user).field(true))
            div.actions {
                (Button::primary(&format!("End the old {noun}")).disabled(session.why_disabled(op::UpdateUser)))
                (link(&back, "Cancel"))
            }
        }
    };
    let title = format!("End the rotation of {user_id}?");
    Ok(session.page(session.database(&owner)?.user_page(&session, &owner, &title, &body)))
}

/// `POST /authenticators/{id}/users/{user}/end-rotation`.
pub(crate) async fn end(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    UserInUrl(user_id): UserInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session
        .call(op::UpdateUser, owner.clone())?
        .twins(chosen_twins(&input))?
        .if_revision(input.number("revision"));
    let patch = UserPatch {
        ends_overlap: true,
        ..UserPatch::default()
    };
    let user = session.admin().users.update_user(&call, &user_id, patch).await?;
    let flash = session.flash_about("The rotation has ended.".to_owned(), &user).await;
    Ok(flash.redirect(&urls::user(&owner, &user_id, "")))
}
