//! Creating, changing, deleting and restoring a user.

use std::collections::BTreeMap;

use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{Secret, Timestamp, UserOwner};
use portcullis_server::admin::{AdminError, NewPassword, User, UserDraft, UserPatch, op};

use super::list::hash_name;
use super::rotation::{generate_field, password_page, pin_field};
use super::{attribute_lines, status};
use crate::authenticators::backend_status::AuthenticatorDetails;
use crate::form::FormData;
use crate::rules::groups::warn_of_groups_without_rules;
use crate::rules::permissions::{read_rules, rule_lines, rules_field};
use crate::ui::{
    Button, Field, FormErrors, checkbox, folded, format, hidden, icon_link, link, link_unless, password, text, textarea,
};
use crate::urls;
use crate::urls::{OwnerInUrl, UserInUrl};
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;
use crate::web::time_zone;

/// API field names with their controls, in the forms for new and existing users.
const CONTROLS: &[(&str, &str)] = &[
    ("password", "password"),
    ("is_superuser", "is_superuser"),
    ("disabled", "disabled"),
    ("expires_at", "expires_at"),
    ("client_id", "client_id"),
    ("groups", "groups"),
    ("attributes", "attributes"),
    ("acl", "rules"),
];
const CONTROLS_FOR_NEW_USERS: &[(&str, &str)] = &[
    ("user_id", "user_id"),
    ("password.password_hash", "password_hash"),
    ("password.salt", "salt"),
    ("password.generate", "generate"),
    ("password.certificate_sha256", "certificate_sha256"),
    ("namespace", "namespace"),
];

fn form_data(user: &User) -> FormData {
    let attributes = attribute_lines::write(&user.attributes);
    let expires_at = user
        .expires_at
        .map_or_else(String::new, |end| format::time(end, "%F %T"));
    let rules = rule_lines(&user.acl);
    let groups = user.groups.join(", ");
    let mut pairs = vec![
        ("expires_at", &*expires_at),
        ("client_id", &user.client_id),
        ("attributes", &attributes),
        ("rules", &rules),
        ("groups", &groups),
    ];
    pairs.extend(user.is_superuser.then_some(("is_superuser", "on")));
    pairs.extend(user.disabled.then_some(("disabled", "on")));
    FormData::new(&pairs)
}

/// The fields of both forms.
fn common_fields(
    session: &Session,
    owner: &UserOwner,
    form: &FormData,
    errors: &FormErrors,
    is_read_only: bool,
) -> Markup {
    let expiry_help = format!(
        "Such as `2027-01-31` or `2027-01-31 18:00`. Time zone: {}.",
        time_zone::name()
    );
    let field = |name, label, help| {
        let field = Field::new(name, label).value(form.text(name)).help(help);
        field.disabled(is_read_only).errors(errors)
    };
    html! {
        @if owner.namespace().is_empty() {
            (checkbox(field("is_superuser", "Superuser", "Bypasses all permission checks."), form.has("is_superuser")))
        }
        (checkbox(field("disabled", "Disabled", "The user cannot log in."), form.has("disabled")))
        (text(field("expires_at", "Expires at", &expiry_help).placeholder("Never")))
        (text(field("client_id", "Client ID", "Logins with any other client ID are denied.").placeholder("Any")))
        @if session.may(op::UpdateUser) {
            (textarea(field("attributes", "Attributes", "Returned with each login. One `name: value` per line; `\"…\"` is a JSON string.")))
        }
        @if session.admin().has_rule_sets() || !form.text("groups").is_empty() {
            (text(field("groups", "Groups", "With commas between them. Their rules follow the user's own, in this order.").placeholder("None")))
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
        client_id: is_changed("client_id").then(|| input.text("client_id").to_owned()),
        attributes: is_changed("attributes").then(|| read_attributes(input, errors)),
        groups: is_changed("groups").then(|| read_groups(input)),
        ends_overlap: input.has("end_overlap"),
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
            acl: None,
            client_id: None,
            groups: None,
            ends_overlap: false
        }
    )
}

fn read_groups(input: &FormData) -> Vec<String> {
    input
        .text("groups")
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect()
}

pub(crate) fn read_password(input: &FormData) -> NewPassword {
    let secret = |name: &str| Some(input.text(name)).filter(|text| !text.is_empty()).map(Secret::new);
    NewPassword {
        password: secret("password"),
        password_hash: secret("password_hash"),
        salt: input.text("salt").to_owned(),
        generate: input.has("generate"),
        certificate_sha256: input.text("certificate_sha256").trim().to_owned(),
        ..NewPassword::default()
    }
}

/// `GET /authenticators/{id}/users/new`.
pub(crate) async fn new(session: Session, OwnerInUrl(key): OwnerInUrl) -> Result<Response, PageError> {
    session.require(op::CreateUser)?;
    let authenticator = session.database(&key)?;
    let form = FormData::default();
    let errors = FormErrors::default();
    Ok(new_page(&session, &authenticator, &key, &form, &errors))
}

fn new_page(
    session: &Session,
    authenticator: &AuthenticatorDetails,
    owner: &UserOwner,
    form: &FormData,
    errors: &FormErrors,
) -> Response {
    let errors = &errors.at_controls(&[CONTROLS_FOR_NEW_USERS, CONTROLS].concat());
    let body = html! {
        (errors.summary())
        form.form method="post" action=(urls::of_owner(owner, "/users/new")) data-guard {
            (text(Field::new("user_id", "Username").value(form.text("user_id")).required().errors(errors).help("As clients send it.")))
            @if authenticator.has_certificates() {
                (pin_field(form, errors, "Any of the CA"))
            } @else {
                (password(Field::new("password", "Password").autocomplete("new-password").errors(errors)))
                (generate_field(form, errors))
                details.folded open[["password_hash", "salt"].iter().any(|field| errors.affects(field))] {
                    summary { "Use a password hash" }
                    div.fields {
                        (password(Field::new("password_hash", "Hash").errors(errors).help("In the usual format of its algorithm.")))
                        (text(Field::new("salt", "Salt").errors(errors)))
                    }
                }
            }
            @if owner.namespace().is_empty() && session.namespace().is_none() {
                (folded("Namespace", "For tenants", !form.text("namespace").is_empty(), &text(Field::new("namespace", "Name of the namespace").value(form.text("namespace")).placeholder("None").errors(errors))))
            }
            (common_fields(session, owner, form, errors, false))
            div.foot {
                (Button::primary("Add user").disabled(session.why_disabled(op::CreateUser)))
                (link(&urls::of_owner(owner, "/users"), "Cancel"))
            }
        }
    };
    let title = format!("Add a user to {}", authenticator.name());
    session.page(
        authenticator
            .user_page(session, owner, &title, &body)
            .refused(!errors.is_empty()),
    )
}

/// `POST /authenticators/{id}/users/new`.
pub(crate) async fn create(
    session: Session,
    OwnerInUrl(key): OwnerInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::CreateUser, key.in_namespace(input.text("namespace").trim()))?;
    let authenticator = session.database(&key)?;
    let mut errors = FormErrors::default();
    let draft = UserDraft {
        user_id: input.text("user_id").to_owned(),
        password: read_password(&input),
        is_superuser: input.has("is_superuser"),
        disabled: input.has("disabled"),
        expires_at: read_expiry(&input, &mut errors),
        client_id: input.text("client_id").to_owned(),
        attributes: read_attributes(&input, &mut errors),
        acl: read_rules(&input, &mut errors),
        groups: read_groups(&input),
        ..UserDraft::default()
    };
    if errors.is_empty() {
        errors = match session.admin().create_user(&call, draft).await {
            Ok(user) if user.generated.is_some() => {
                let hints = warn_of_groups_without_rules(&session, Flash::new(""), &user);
                return Ok(password_page(&session, &authenticator, &user, &hints.text));
            }
            Ok(user) => {
                let flash = Flash::new(format!("{} can log in.", user.key.user_id));
                let flash = warn_of_groups_without_rules(&session, flash, &user);
                return Ok(flash.redirect(&urls::of_owner(&user.key.owner(), "/users")));
            }
            Err(AdminError::AlreadyExists { .. }) => FormErrors::new("user_id", "already exists"),
            Err(error) => FormErrors::from(&error),
        };
    }
    Ok(new_page(&session, &authenticator, &key, &input, &errors))
}

/// `GET /authenticators/{id}/users/{user}`.
pub(crate) async fn edit(
    session: Session,
    OwnerInUrl(key): OwnerInUrl,
    UserInUrl(user_id): UserInUrl,
) -> Result<Response, PageError> {
    let authenticator = session.database(&key)?;
    let admin = session.admin();
    let user = admin
        .local_user(&key, &user_id)
        .or_else(|_| admin.user_of_login(&key, &user_id))?;
    let form = form_data(&user);
    let errors = FormErrors::default();
    Ok(edit_page(&session, &authenticator, &user, &form, &errors))
}

fn edit_page(
    session: &Session,
    authenticator: &AuthenticatorDetails,
    user: &User,
    form: &FormData,
    errors: &FormErrors,
) -> Response {
    let owner = &user.key.owner();
    let name = &user.key.user_id;
    let why_disabled = session.why_disabled(op::UpdateUser);
    let errors = &errors.at_controls(CONTROLS);
    let body = html! {
    (errors.summary())
    (status::banners(session, user))
    form.form method="post" action=(urls::user(owner, name, "")) data-guard {
        (hidden("revision", &user.revision.to_string()))
        (common_fields(session, owner, form, errors, why_disabled.is_some()))
        @if !authenticator.has_certificates() {
                (password(Field::new("password", "New password").autocomplete("new-password").disabled(why_disabled.is_some()).errors(errors)
                .help("Leave empty to keep the password.")))
            }
            @if let Some(until) = user.old_password_until {
                @let help = format!("The old {} works until {}. {}", if authenticator.has_certificates() { "certificate" } else { "password" }, format::date_time(until), if user.uses_old_password { "The new one is not in use yet." } else { "The last login used the new one." });
                (checkbox(Field::new("end_overlap", "End the rotation now").help(&help).disabled(why_disabled.is_some()), form.has("end_overlap")))
            }
            div.foot {
            (Button::primary("Save user").disabled(why_disabled))
            (link(&urls::of_owner(owner, "/users"), "Cancel"))
        }
    }
    };
    let actions = html! {
        @if session.may(op::TestLogin) { (icon_link(&try_url(owner, name), "login", "Try a login", None)) }
        (link_unless(&urls::user(owner, name, "/rotate"), "Rotate…", why_disabled))
        @if user.ban.is_none() { (link_unless(&status::ban_url(user), "Ban…", session.why_disabled(op::ChangeBans))) }
        form method="post" action=(urls::user(owner, name, "/delete")) { (Button::danger("Delete").disabled(why_disabled)) }
    };
    session.page(
        authenticator
            .user_page(session, owner, name, &body)
            .actions(actions)
            .lead(html! { span {
                (status::status_pill(user)) " · "
                @match user.certificate_sha256.as_deref() {
                    None if user.hash == "generated" => "Generated password",
                    None => { "Hashed with " (hash_name(user)) },
                    Some("") => "Any certificate of the CA",
                    Some(pin) => { "Pinned to " code title=(pin) { (pin.get(..16).unwrap_or(pin)) "…" } },
                }
                " · changed " (format::ago(session.now(), user.updated_at))
                @if let Some(day) = user.last_login { " · last login " (format::day(day)) }
            } })
            .refused(!errors.is_empty()),
    )
}

pub(crate) fn try_url(owner: &UserOwner, name: &str) -> String {
    urls::try_login(owner.chain(), owner.namespace(), &[("username", name)])
}

/// `POST /authenticators/{id}/users/{user}`.
pub(crate) async fn update(
    session: Session,
    OwnerInUrl(key): OwnerInUrl,
    UserInUrl(user_id): UserInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::UpdateUser, key.clone())?;
    let authenticator = session.database(&key)?;
    let admin = session.admin();
    let owner = &key;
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
        let effect = if patch.disabled == Some(true) {
            Some("refuse it")
        } else {
            patch.password.as_ref().map(|_| "refuse the old password")
        };
        let saved = match is_empty(&patch) {
            true => Ok(user),
            false => admin.update_user(&call, &user_id, patch).await,
        };
        errors = match saved {
            Ok(saved) => {
                let text = format!("{user_id} is saved.");
                let flash = match effect {
                    Some(effect) => session.warn_of_namesakes(
                        session.flash_with_receipt(text, saved.revision, effect).await,
                        owner,
                        std::slice::from_ref(&user_id),
                    ),
                    None => Flash::new(text),
                };
                let flash = warn_of_groups_without_rules(&session, flash, &saved);
                return Ok(flash.redirect(&urls::of_owner(owner, "/users")));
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
pub(crate) async fn delete(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    UserInUrl(user_id): UserInUrl,
) -> Result<Response, PageError> {
    Ok(delete_with_undo(&session, &owner, &user_id)
        .await?
        .redirect(&urls::of_owner(&owner, "/users")))
}

pub(crate) async fn delete_with_undo(session: &Session, owner: &UserOwner, user_id: &str) -> Result<Flash, PageError> {
    let call = session.call(op::DeleteUsers, owner.clone())?;
    let deletion = session.admin().delete_user(&call, user_id).await?;
    let flash = session
        .flash_with_receipt(format!("{user_id} is deleted."), deletion, "refuse it")
        .await;
    Ok(session
        .warn_of_namesakes(flash, owner, &[user_id.to_owned()])
        .with_undo(
            urls::of_owner(owner, "/users/restore"),
            &[("user_id", user_id), ("deletion", &deletion.to_string())],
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
    let restored = session.admin().restore_user(&call, user_id, deletion).await;
    let flash = match restored {
        Ok(_) => Flash::new(format!("{user_id} is restored.")),
        Err(AdminError::NotFound { kind, .. }) if kind == "deleted user" => {
            Flash::warning("This user can no longer be restored.")
        }
        Err(error) => return Err(error.into()),
    };
    Ok(flash.redirect(&urls::of_owner(&owner, "/users")))
}
