//! Creating, changing, deleting and restoring a user.

use std::collections::BTreeMap;

use axum::response::Response;
use maud::{Markup, html};

use super::authenticator_details::{AuthenticatorDetails, Tab};
use super::flash::Flash;
use super::form::FormData;
use super::page_error::PageError;
use super::permissions::{read_rules, rule_lines, rules_field};
use super::request::Session;
use super::ui::{Button, Field, FormErrors, checkbox, hidden, icon_link, link, password, text, textarea};
use super::urls::KeyInUrl;
use super::urls::{self, UserName};
use super::users::hash_name;
use super::{attribute_lines, format, time_zone};
use crate::admin::{AdminError, NewPassword, User, UserDraft, UserPatch, op};
use crate::auth::{AuthenticatorKey, Secret, Timestamp};

/// API field names with their controls, in the forms for new and existing users.
const CONTROLS: &[(&str, &str)] = &[
    ("password", "password"),
    ("is_superuser", "is_superuser"),
    ("disabled", "disabled"),
    ("expires_at", "expires_at"),
    ("attributes", "attributes"),
    ("acl", "rules"),
];
const CONTROLS_FOR_NEW_USERS: &[(&str, &str)] = &[
    ("user_id", "user_id"),
    ("password.password_hash", "password_hash"),
    ("password.salt", "salt"),
];

fn form_data(user: &User) -> FormData {
    let attributes = attribute_lines::write(&user.attributes);
    let expires_at = user
        .expires_at
        .map_or_else(String::new, |end| format::time(end, "%F %T"));
    let rules = rule_lines(&user.acl);
    let mut pairs = vec![
        ("expires_at", &*expires_at),
        ("attributes", &attributes),
        ("rules", &rules),
    ];
    pairs.extend(user.is_superuser.then_some(("is_superuser", "on")));
    pairs.extend(user.disabled.then_some(("disabled", "on")));
    FormData::new(&pairs)
}

/// The fields of both forms.
fn common_fields(session: &Session, form: &FormData, errors: &FormErrors, is_read_only: bool) -> Markup {
    let expiry_help = format!(
        "Such as `2027-01-31` or `2027-01-31 18:00`. Time zone: {}.",
        time_zone::name()
    );
    let field = |name, label, help| {
        let field = Field::new(name, label).value(form.text(name)).help(help);
        field.disabled(is_read_only).errors(errors)
    };
    html! {
        (checkbox(field("is_superuser", "Superuser", "Bypasses all permission checks."), form.has("is_superuser")))
        (checkbox(field("disabled", "Disabled", "The user cannot log in."), form.has("disabled")))
        (text(field("expires_at", "Expires at", &expiry_help).placeholder("Never")))
        @if session.may(op::UpdateUser) {
            (textarea(field("attributes", "Attributes", "Returned with each login. One `name: value` per line; `\"…\"` is a JSON string.")))
        }
        (rules_field(form, errors, is_read_only))
    }
}

fn read_expiry(input: &FormData, errors: &mut FormErrors) -> Option<Timestamp> {
    let text =
        Some(input.text("expires_at").trim()).filter(|text| !text.is_empty() && !text.eq_ignore_ascii_case("never"))?;
    time_zone::read_time(text)
        .map_err(|why| errors.add("expires_at", why.to_string()))
        .ok()
}

fn read_attributes(input: &FormData, errors: &mut FormErrors) -> BTreeMap<String, String> {
    attribute_lines::read(input.text("attributes"))
        .map_err(|why| errors.add("attributes", why))
        .unwrap_or_default()
}

/// Leaves out the fields that still have the text of `shown`. So a field that the operator has not touched keeps its exact value.
fn read_patch(input: &FormData, shown: Option<&FormData>, errors: &mut FormErrors) -> UserPatch {
    let is_changed = |name| shown.is_none_or(|shown| !shown.text(name).lines().eq(input.text(name).lines()));
    UserPatch {
        password: Some(read_password(input)).filter(|new| new.password.is_some()),
        is_superuser: is_changed("is_superuser").then(|| input.has("is_superuser")),
        disabled: is_changed("disabled").then(|| input.has("disabled")),
        expires_at: is_changed("expires_at").then(|| read_expiry(input, errors)),
        attributes: is_changed("attributes").then(|| read_attributes(input, errors)),
        acl: is_changed("rules").then(|| read_rules(input, errors)),
    }
}

fn is_empty(patch: &UserPatch) -> bool {
    matches!(
        patch,
        UserPatch {
            password: None,
            is_superuser: None,
            disabled: None,
            expires_at: None,
            attributes: None,
            acl: None
        }
    )
}

fn read_password(input: &FormData) -> NewPassword {
    let secret = |name: &str| Some(input.text(name)).filter(|text| !text.is_empty()).map(Secret::new);
    NewPassword {
        password: secret("password"),
        password_hash: secret("password_hash"),
        salt: input.text("salt").to_owned(),
        ..NewPassword::default()
    }
}

/// `GET /authenticators/{id}/users/new`.
pub(super) async fn new(session: Session, KeyInUrl(key): KeyInUrl) -> Result<Response, PageError> {
    session.require(op::CreateUser)?;
    let authenticator = session.authenticator(&key)?;
    let (form, errors) = (FormData::default(), FormErrors::default());
    Ok(new_page(&session, &authenticator, &form, &errors))
}

fn new_page(session: &Session, authenticator: &AuthenticatorDetails, form: &FormData, errors: &FormErrors) -> Response {
    let owner = authenticator.key();
    let errors = &errors.at_controls(&[CONTROLS_FOR_NEW_USERS, CONTROLS].concat());
    let body = html! {
        (errors.summary())
        form.form method="post" action=(urls::authenticator(owner, "/users/new")) data-guard {
            (text(Field::new("user_id", "Username").value(form.text("user_id")).required().errors(errors).help("As clients send it.")))
            (password(Field::new("password", "Password").autocomplete("new-password").errors(errors)))
            details.folded open[["password_hash", "salt"].iter().any(|field| errors.affects(field))] {
                summary { "Use a password hash" }
                div.fields {
                    (password(Field::new("password_hash", "Hash").errors(errors).help("In the usual format of its algorithm.")))
                    (text(Field::new("salt", "Salt").errors(errors)))
                }
            }
            (common_fields(session, form, errors, false))
            div.foot {
                (Button::primary("Add user").disabled(session.why_disabled(op::CreateUser)))
                (link(&urls::authenticator(owner, "/users"), "Cancel"))
            }
        }
    };
    let title = format!("Add a user to {}", authenticator.name());
    session.page(
        authenticator
            .page(session, Tab::Users, &title, &body)
            .refused(!errors.is_empty()),
    )
}

/// `POST /authenticators/{id}/users/new`.
pub(super) async fn create(session: Session, KeyInUrl(key): KeyInUrl, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::CreateUser, key.clone())?;
    let authenticator = session.authenticator(&key)?;
    let owner = authenticator.key();
    let mut errors = FormErrors::default();
    let draft = UserDraft {
        user_id: input.text("user_id").to_owned(),
        password: read_password(&input),
        is_superuser: input.has("is_superuser"),
        disabled: input.has("disabled"),
        expires_at: read_expiry(&input, &mut errors),
        attributes: read_attributes(&input, &mut errors),
        acl: read_rules(&input, &mut errors),
        ..UserDraft::default()
    };
    if errors.is_empty() {
        errors = match session.admin().create_user(&call, draft).await {
            Ok(user) => {
                let flash = Flash::new(format!("{} can log in.", user.key.user_id));
                return Ok(flash.redirect(&urls::authenticator(owner, "/users")));
            }
            Err(AdminError::AlreadyExists { .. }) => FormErrors::new("user_id", "already exists"),
            Err(error) => FormErrors::from(&error),
        };
    }
    Ok(new_page(&session, &authenticator, &input, &errors))
}

/// `GET /authenticators/{id}/users/{user}`.
pub(super) async fn edit(
    session: Session,
    KeyInUrl(key): KeyInUrl,
    UserName(user_id): UserName,
) -> Result<Response, PageError> {
    let authenticator = session.authenticator(&key)?;
    let user = session.admin().local_user(authenticator.key(), &user_id)?;
    let (form, errors) = (form_data(&user), FormErrors::default());
    Ok(edit_page(&session, &authenticator, &user, &form, &errors))
}

fn edit_page(
    session: &Session,
    authenticator: &AuthenticatorDetails,
    user: &User,
    form: &FormData,
    errors: &FormErrors,
) -> Response {
    let (owner, name) = (authenticator.key(), &user.key.user_id);
    let why_disabled = session.why_disabled(op::UpdateUser);
    let errors = &errors.at_controls(CONTROLS);
    let body = html! {
    (errors.summary())

    form.form method="post" action=(urls::user(owner, name, "")) data-guard {
        (hidden("revision", &user.revision.to_string()))
        (common_fields(session, form, errors, why_disabled.is_some()))
        (password(Field::new("password", "New password").autocomplete("new-password").disabled(why_disabled.is_some()).errors(errors)
            .help("Leave empty to keep the password.")))
        div.foot {
            (Button::primary("Save user").disabled(why_disabled))
            (link(&urls::authenticator(owner, "/users"), "Cancel"))
        }
    }
    };
    let actions = html! {
        (icon_link(&urls::with(&urls::with_chain("/try", &owner.chain), &[("username", name)]), "login", "Try a login", None))
        form method="post" action=(urls::user(owner, name, "/delete")) { (Button::danger("Delete").disabled(why_disabled)) }
    };
    session.page(
        authenticator
            .page(session, Tab::Users, name, &body).actions(actions).lead(html! { span { "Hashed with " (hash_name(user)) " · changed " (format::ago(session.now(), user.updated_at)) } })
            .refused(!errors.is_empty()),
    )
}

/// `POST /authenticators/{id}/users/{user}`.
pub(super) async fn update(
    session: Session,
    KeyInUrl(key): KeyInUrl,
    UserName(user_id): UserName,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::UpdateUser, key.clone())?;
    let authenticator = session.authenticator(&key)?;
    let (admin, owner) = (session.admin(), authenticator.key());
    let mut errors = FormErrors::default();
    admin
        .ensure_linearizable()
        .await
        .unwrap_or_else(|error| errors = FormErrors::from(&error));
    let user = admin.local_user(owner, &user_id)?;
    let shown = (input.number("revision") == Some(user.revision)).then(|| form_data(&user));
    let patch = read_patch(&input, shown.as_ref(), &mut errors);
    if errors.is_empty() {
        let call = call.if_revision(input.number("revision"));
        let saved = match is_empty(&patch) {
            true => Ok(user),
            false => admin.update_user(&call, &user_id, patch).await,
        };
        errors = match saved {
            Ok(_) => {
                let flash = Flash::new(format!("{user_id} is saved."));
                return Ok(flash.redirect(&urls::authenticator(owner, "/users")));
            }
            Err(AdminError::RevisionMismatch { .. }) => {
                FormErrors::general("Another editor has changed this user. Save again to replace the changes.")
            }
            Err(error) => FormErrors::from(&error),
        };
    }
    let user = admin.local_user(owner, &user_id)?;
    Ok(edit_page(&session, &authenticator, &user, &input, &errors))
}

/// `POST /authenticators/{id}/users/{user}/delete`, with undo.
pub(super) async fn delete(
    session: Session,
    KeyInUrl(owner): KeyInUrl,
    UserName(user_id): UserName,
) -> Result<Response, PageError> {
    Ok(delete_with_undo(&session, &owner, &user_id)
        .await?
        .redirect(&urls::authenticator(&owner, "/users")))
}

pub(super) async fn delete_with_undo(
    session: &Session,
    owner: &AuthenticatorKey,
    user_id: &str,
) -> Result<Flash, PageError> {
    let call = session.call(op::DeleteUsers, owner.clone())?;
    let deletion = session.admin().delete_user(&call, user_id).await?;
    Ok(Flash::new(format!("{user_id} is deleted.")).with_undo(
        urls::authenticator(owner, "/users/restore"),
        &[("user_id", user_id), ("deletion", &deletion.to_string())],
    ))
}

/// `POST /authenticators/{id}/users/restore`.
pub(super) async fn restore(
    session: Session,
    KeyInUrl(owner): KeyInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::RestoreUser, owner.clone())?;
    let user_id = input.text("user_id");
    let deletion = input.number("deletion").unwrap_or_default();
    let restored = session.admin().restore_user(&call, user_id, deletion).await;
    let flash = match restored {
        Ok(_) => Flash::new(format!("{user_id} is restored.")),
        Err(AdminError::NotFound { kind, .. }) if kind == "deleted user" => {
            Flash::warning("This user can no longer be restored.")
        }
        Err(error) => return Err(error.into()),
    };
    Ok(flash.redirect(&urls::authenticator(&owner, "/users")))
}
