//! Creates and changes a user.

use axum::extract::Query;
use axum::response::Response;
use maud::html;
use portcullis_model::auth::UserOwner;
use portcullis_server::admin::{AdminError, Call, NewPassword, ReadFor, User, UserDraft, UserPatch, UserStatus, op};

use super::fields::{
    changes_nothing, common_fields, form_data, read_attributes, read_expiry, read_groups, read_password, read_patch,
};
use super::pin::{pin_field, read_pin};
use super::rotation::{generate_field, password_page};
use super::status::meaning;
use super::twins::{TwinOffer, chosen_twins};
use crate::authenticators::backend_status::AuthenticatorDetails;
use crate::form::FormData;
use crate::rules::permissions::read_rules;
use crate::ui::{Button, Field, FormErrors, folded, hidden, link, password, text};
use crate::urls;
use crate::urls::{OwnerInUrl, UserInUrl};
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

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

/// `GET /authenticators/{id}/users/new`. A link can fill in the name, but nothing that gives the user rights.
pub(crate) async fn new(
    session: Session,
    OwnerInUrl(key): OwnerInUrl,
    Query(query): Query<FormData>,
) -> Result<Response, PageError> {
    session.require(op::CreateUser)?;
    let authenticator = session.database(&key)?;
    let form = FormData::new(&[("user_id", query.text("user_id"))]);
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
    let is_read_only = false;
    let body = html! {
        (errors.summary())
        form.form method="post" action=(urls::of_owner(owner, "/users/new")) data-guard {
            (text(Field::new("user_id", "Username").value(form.text("user_id")).required().errors(errors).help("As clients send it.")))
            @if authenticator.has_certificates() {
                (pin_field(form, errors, "Empty: any certificate of the CA with this name"))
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
            (common_fields(session, owner, form, errors, is_read_only))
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
        password: NewPassword {
            certificate_sha256: read_pin(&input, input.text("user_id"), &mut errors),
            ..read_password(&input)
        },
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
        errors = match session.admin().users.create_user(&call, Box::new(draft)).await {
            Ok(user) if user.generated.is_some() => {
                let hints = with_hints(Flash::new(""), &user);
                return Ok(password_page(&session, &authenticator, &user, &hints));
            }
            Ok(user) => {
                let flash = with_hints(Flash::new(format!("{} is added.", user.key.user_id)), &user);
                return Ok(flash.redirect(&urls::of_owner(&user.key.owner(), "/users")));
            }
            Err(AdminError::AlreadyExists { .. }) => FormErrors::new("user_id", "already exists"),
            Err(error) => FormErrors::from(&error),
        };
    }
    Ok(new_page(&session, &authenticator, &key, &input, &errors))
}

/// `GET /authenticators/{id}/users/{user}/edit`.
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
        form.form method="post" action=(urls::user(owner, name, "")) data-guard {
            (hidden("revision", &user.revision.to_string()))
            (common_fields(session, owner, form, errors, why_disabled.is_some()))
            @if !authenticator.has_certificates() {
                (password(Field::new("password", "New password").autocomplete("new-password").disabled(why_disabled.is_some()).errors(errors)
                    .help("Leave empty to keep the password.")))
            }
            (TwinOffer::of_user(session, owner, name, &|_| true).field(errors.is_empty() || form.has("twins")))
            div.foot {
                (Button::primary("Save user").disabled(why_disabled))
                (link(&urls::user(owner, name, ""), "Cancel"))
            }
        }
    };
    let title = format!("Edit {name}");
    session.page(
        authenticator
            .user_page(session, owner, &title, &body)
            .refused(!errors.is_empty()),
    )
}

pub(crate) fn try_url(user: &User) -> String {
    let owner = user.key.owner();
    let credential = if user.certificate_sha256.is_some() {
        "certificate"
    } else {
        ""
    };
    let fields = [
        ("username", user.key.user_id.as_str()),
        ("client_id", &user.client_id),
        ("with", credential),
    ];
    urls::try_login(owner.chain(), owner.namespace(), &fields)
}

/// `POST /authenticators/{id}/users/{user}`.
pub(crate) async fn update(
    session: Session,
    OwnerInUrl(key): OwnerInUrl,
    UserInUrl(user_id): UserInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::UpdateUser, key.clone())?.twins(chosen_twins(&input))?;
    let authenticator = session.database(&key)?;
    let admin = session.admin();
    let owner = &key;
    let mut errors = FormErrors::default();
    if let Err(error) = admin.context.ensure_linearizable(ReadFor::Change).await {
        errors = FormErrors::from(&error);
    }

    let user = admin.local_user(owner, &user_id)?;
    let shown_revision = input.number("revision");
    let shown = if shown_revision == Some(user.revision) {
        Some(form_data(&user))
    } else {
        None
    };
    let patch = read_patch(&input, shown.as_ref(), &mut errors);

    if errors.is_empty() {
        let call = call.if_revision(shown_revision);
        errors = match save(&session, &call, &user_id, user, patch).await {
            Ok(flash) => return Ok(flash.redirect(&urls::user(owner, &user_id, ""))),
            Err(AdminError::RevisionMismatch { .. }) => {
                FormErrors::general("Another editor has changed this user. Save again to replace the changes.")
            }
            Err(error) => FormErrors::from(&error),
        };
    }
    let user = admin.local_user(owner, &user_id)?;
    Ok(edit_page(&session, &authenticator, &user, &input, &errors))
}

/// Applies the patch to the `stored` user, and returns the message for the operator.
async fn save(
    session: &Session,
    call: &Call<op::UpdateUser>,
    user_id: &str,
    stored: User,
    patch: UserPatch,
) -> Result<Flash, AdminError> {
    let saved = if changes_nothing(&patch) {
        stored
    } else {
        session.admin().users.update_user(call, user_id, patch).await?
    };
    Ok(session.flash_about(format!("{user_id} is saved."), &saved).await)
}

/// Adds what keeps a new user from logging in, or from getting its topics.
fn with_hints(mut flash: Flash, user: &User) -> Flash {
    if user.status != UserStatus::Active {
        flash.add_warning(meaning(user));
    }
    flash.with_warnings(&user.warnings)
}
