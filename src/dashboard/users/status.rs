//! Shows whether a user can log in, and lifts its lock.

use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::Ban;
use portcullis_server::admin::{User, UserStatus, WholeCluster, op};

use crate::logins::addresses::unlock_receipt;
use crate::ui::{Button, Tone, banner, format, link, pill};
use crate::urls;
use crate::urls::{OwnerInUrl, UserInUrl};
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(crate) fn status_pill(user: &User) -> Markup {
    match user.status {
        UserStatus::Active | UserStatus::Unspecified => pill(Tone::Ok, "Active"),
        UserStatus::Banned => pill(Tone::Error, "Banned"),
        UserStatus::Disabled => pill(Tone::Off, "Disabled"),
        UserStatus::Expired => pill(Tone::Warn, "Expired"),
        UserStatus::AuthenticatorOff => pill(Tone::Off, "Authenticator off"),
        UserStatus::HashTooWeak => pill(Tone::Error, "Hash too weak"),
        UserStatus::Locked => pill(Tone::Warn, "Locked"),
    }
}

/// The form that bans this user. A ban of a user name also applies to a user that is looked up by its client ID.
pub(crate) fn ban_url(user: &User) -> String {
    let owner = user.key.owner();
    urls::with(
        "/bans/new",
        &[("username", &user.key.user_id), ("namespace", owner.namespace())],
    )
}

/// Explains the obstacles that the user's form does not show.
pub(crate) fn banners(session: &Session, user: &User) -> Markup {
    let weak_hash = html! {
        strong { "The password hash is too weak for a login." } " Set a new password, or allow legacy hashes in the authenticator."
    };
    html! {
        @if let Some(ban) = &user.ban { (ban_banner(ban)) }
        @if user.status == UserStatus::HashTooWeak { (banner(Tone::Warn, &weak_hash, None)) }
        @if user.lock.is_locked() { (lock_banner(session, user)) }
    }
}

fn ban_banner(ban: &Ban) -> Markup {
    let end = match ban.until {
        Some(end) => format!("until {}", format::date_time(end)),
        None => "for good".to_owned(),
    };
    let text = html! {
        strong { "The " (ban.subject.kind()) " " (ban.subject.visible()) " is banned " (end) "." }
        @if !ban.reason.is_empty() { " Reason: " (ban.reason) }
    };
    let url = urls::with("/bans", &[("contains", &ban.subject.to_string())]);
    banner(Tone::Warn, &text, Some(link(&url, "Show ban")))
}

fn lock_banner(session: &Session, user: &User) -> Markup {
    let lock = user.lock;
    let text = html! {
        strong { "Locked after " (format::count_of(lock.wrong_passwords.into(), "wrong password")) " in 24 hours." }
        @if let Some(until) = lock.until {
            " Clients that have not logged in before are denied for "
            (format::wait(format::time_between(session.now(), until))) "."
        }
        @if lock.known_clients > 0 {
            " The lock applies to " (format::count_of(lock.known_clients.into(), "client")) " with too many wrong passwords."
        } @else {
            " Known clients can log in."
        }
    };
    let unlock = html! {
        form method="post" action=(urls::user(&user.key.owner(), &user.key.user_id, "/unlock")) {
            (Button::new("Unlock").disabled(session.why_disabled(op::UnlockUser)))
        }
    };
    banner(Tone::Warn, &text, Some(unlock))
}

/// `POST /authenticators/{id}/users/{user}/unlock`.
pub(crate) async fn unlock(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    UserInUrl(user_id): UserInUrl,
) -> Result<Response, PageError> {
    let call = session.call(op::UnlockUser, WholeCluster)?;
    let unlocked = session.admin().unlock_user(&call, owner.namespace(), &user_id).await?;
    Ok(unlock_receipt(&user_id, &unlocked.warnings).redirect(&urls::user(&owner, &user_id, "")))
}
