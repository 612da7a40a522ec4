//! Rotates the password of a user, and shows a generated one.

use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::UserKind;
use portcullis_model::fields::parse_duration;
use portcullis_server::admin::{User, UserRotation, op};

use super::fields::read_password;
use crate::authenticators::backend_status::AuthenticatorDetails;
use crate::form::FormData;
use crate::ui::{
    Button, Field, FormErrors, Tone, banner, checkbox, copyable, link, password, radio_buttons, select, text,
};
use crate::urls;
use crate::urls::{OwnerInUrl, UserInUrl};
use crate::web::page_error::PageError;
use crate::web::request::Session;

const OVERLAPS: [(&str, &str); 5] = [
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
    checkbox(
        Field::new("generate", "Generate instead")
            .help("Shown once. Such passwords are checked fastest.")
            .errors(errors),
        form.has("generate"),
    )
}

pub(crate) fn pin_field(form: &FormData, errors: &FormErrors, placeholder: &str) -> Markup {
    let help = "Its SHA-256, as `openssl x509 -fingerprint -sha256` prints it.";
    text(
        Field::new("certificate_sha256", "Pinned certificate")
            .value(form.text("certificate_sha256"))
            .placeholder(placeholder)
            .help(help)
            .errors(errors),
    )
}

/// Shows a generated password, which no other response does.
pub(crate) fn password_page(
    session: &Session,
    authenticator: &AuthenticatorDetails,
    user: &User,
    receipt: &str,
) -> Response {
    let owner = user.key.owner();
    let generated = user
        .generated
        .as_ref()
        .map(|password| String::from_utf8_lossy(password.expose()));
    let body = html! {
        section.stack {
            (banner(Tone::Ok, &html! { strong { "This password is shown once." } " Copy it now. " (receipt) }, None))
            (copyable("password", "Password", &generated.unwrap_or_default()))
            p { (link(&urls::of_owner(&owner, "/users"), "Done")) }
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
    let field = |name, label| Field::new(name, label).value(form.text(name)).errors(errors);
    let body = html! {
        (errors.summary())
        form.form method="post" action=(urls::user(&owner, name, "/rotate")) {
            @if authenticator.has_certificates() {
                (pin_field(form, errors, ""))
            } @else {
                (password(field("password", "New password").autocomplete("new-password")))
                (generate_field(form, errors))
                @if session.namesakes(&owner, name).iter().any(|(_, kind)| *kind == UserKind::Scram) {
                    (checkbox(Field::new("also_scram", "Also for SCRAM").help("The SCRAM user of this name has a password of its own."), errors.is_empty() || form.has("also_scram")))
                }
            }
            (select(field("overlap", "Old one works").help("Time to put the new one on the device."), &OVERLAPS))
            @if user.old_password_until.is_some() {
                (radio_buttons(field("keep", "Keep").help("The last rotation is not over. Only one of its two stays valid."), &[("current", "The newer one"), ("old", "The older one")]))
            }
            div.foot {
                (Button::primary("Rotate").disabled(session.why_disabled(op::RotateUser)))
                (link(&urls::user(&owner, name, ""), "Cancel"))
            }
        }
    };
    Ok(session.page(
        authenticator
            .user_page(session, &owner, &format!("Rotate {name}"), &body)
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
    let call = session.call(op::RotateUser, owner.clone())?;
    let overlap = parse_duration(input.text("overlap")).map_err(PageError::invalid_request)?;
    let scram_databases = session
        .namesakes(&owner, &user_id)
        .into_iter()
        .filter(|(_, kind)| *kind == UserKind::Scram);
    let scram_databases: Vec<_> = scram_databases
        .map(|(key, _)| key.authenticator_id().to_owned())
        .collect();
    let skips_scram = !scram_databases.is_empty() && !input.has("also_scram");
    let rotation = UserRotation {
        password: read_password(&input),
        overlap,
        also_in: if skips_scram { Vec::new() } else { scram_databases },
        keeps_old: input.has("keep").then(|| input.text("keep") == "old"),
    };

    let user = match session.admin().rotate_user(&call, &user_id, rotation).await {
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

    let effect = if overlap.is_zero() && skips_scram {
        "refuse the old one, except with SCRAM"
    } else if overlap.is_zero() {
        "refuse the old one"
    } else {
        "accept the new one"
    };
    let flash = session
        .flash_with_receipt(format!("{user_id} is rotated."), user.revision, effect)
        .await;
    Ok(match user.generated {
        Some(_) => password_page(&session, &session.database(&owner)?, &user, &flash.text),
        None => flash.redirect(&urls::user(&owner, &user_id, "")),
    })
}
