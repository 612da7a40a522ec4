//! The page of one user: whether it can log in, with which credentials, and which topics it may use.

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_server::admin::{AdminError, CheckedClient, User, op};

use super::{credentials, group_chips, recent_denials, status, topic_rules};
use crate::changes::recent;
use crate::permissions::check::{CONTROLS, TopicCheck};
use crate::permissions::shown::{action_link, heading};
use crate::ui::{Button, FormErrors, format, hidden, icon, link_unless, menu};
use crate::urls;
use crate::urls::{OwnerInUrl, UserInUrl};
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// A page of this user; `page` is empty or starts with a slash.
pub(super) fn url_of(user: &User, page: &str) -> String {
    urls::user(&user.key.owner(), &user.key.user_id, page)
}

/// A link to one field of the user's form.
pub(super) fn edit_link(session: &Session, user: &User, field: &str, label: &str) -> Markup {
    let url = format!("{}#{}", url_of(user, "/edit"), crate::ui::id_of(field));
    action_link(&url, label, session.why_disabled(op::UpdateUser))
}

/// `GET /authenticators/{id}/users/{user}`.
pub(crate) async fn show(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    UserInUrl(user_id): UserInUrl,
    Query(check): Query<TopicCheck>,
) -> Result<Response, PageError> {
    let authenticator = session.database(&owner)?;
    let admin = session.admin();
    let user = admin
        .local_user(&owner, &user_id)
        .or_else(|_| admin.user_of_login(&owner, &user_id))?;
    let owner = user.key.owner();
    let call = session.call(op::GetUser, owner.clone())?;

    let access = check.access();
    let mut errors = FormErrors::default();
    let applied = match admin
        .applied_rules
        .rules_of_user(&call, &user.key, check.client(""), access.as_ref())
        .await
    {
        Err(error @ AdminError::Invalid(_)) => {
            errors = FormErrors::from(&error).at_controls(CONTROLS);
            admin
                .applied_rules
                .rules_of_user(&call, &user.key, CheckedClient::default(), None)
                .await?
        }
        applied => applied?,
    };

    let body = html! {
        (status::banners(&session, &user))
        div.columns.one-user {
            div {
                (credentials::section(&session, &user, &applied))
                (topic_rules::section(&session, &user, &applied, &check, &errors))
                (recent_denials::section(&session, &user)?)
            }
            div {
                (group_chips::section(&session, &user)?)
                (details(&session, &user))
                (recent::of_user(&session, &owner, &user.key.user_id))
            }
        }
    };
    let lead = html! { div.tight { (status::sentence(&user)) (credentials::rotation_line(&user, session.now())) } };
    let page = authenticator.user_page(&session, &owner, &user.key.user_id, &body);
    Ok(session.page(page.lead(lead).actions(actions(&session, &user))))
}

fn actions(session: &Session, user: &User) -> Markup {
    let why_disabled = session.why_disabled(op::UpdateUser);
    let rotate = super::rotation::action_name(user);
    let more = html! {
        (link_unless(&url_of(user, "/edit"), "Edit user", why_disabled))
        form method="post" action=(url_of(user, "/delete")) { (Button::danger("Delete").disabled(why_disabled)) }
    };
    html! {
        form method="post" action=(url_of(user, "/disabled")) {
            (hidden("disabled", if user.disabled { "false" } else { "true" }))
            (Button::new(if user.disabled { "Enable" } else { "Disable" }).disabled(why_disabled))
        }
        @if why_disabled.is_some() {
            (link_unless("", "Ban…", why_disabled))
            (link_unless("", rotate, why_disabled))
        } @else {
            @if user.ban.is_none() { a.button data-panel href=(status::ban_url(user)) { (icon("ban")) "Ban…" } }
            a.button.primary href=(url_of(user, "/rotate")) { (icon("rotate")) (rotate) }
        }
        (menu(&user.key.user_id, &more))
    }
}

fn details(session: &Session, user: &User) -> Markup {
    html! {
        section {
            (heading("Details", "", &edit_link(session, user, "expires_at", "Edit")))
            dl.pairs.facts {
                @if session.may(op::UpdateUser) {
                    dt { "Attributes" }
                    dd {
                        @if user.attributes.is_empty() { "None" }
                        @for (name, value) in &user.attributes { div { code { (name) "=" (value) } } }
                    }
                }
                dt { "Expires" }
                dd { @if let Some(end) = user.expires_at { (format::moment(session.now(), end)) } @else { "Never" } }
                @if user.key.owner().namespace().is_empty() {
                    dt { "Superuser" }
                    dd { @if user.is_superuser { "Yes" } @else { "No" } }
                }
                dt { "Changed" }
                dd { (format::ago(session.now(), user.updated_at)) }
            }
        }
    }
}
