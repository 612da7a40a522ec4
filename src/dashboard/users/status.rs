//! Shows whether a user can log in, and lifts its lock.

use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{Ban, ClientSelector, Timestamp};
use portcullis_server::admin::{User, UserStatus, WholeCluster, op};

use super::page::url_of;
use crate::logins::addresses::unlock_receipt;
use crate::ui::{Button, Tone, banner, format, hidden, pill};
use crate::urls;
use crate::urls::{OwnerInUrl, UserInUrl};
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(crate) fn status_pill(user: &User) -> Markup {
    match user.status {
        UserStatus::Active | UserStatus::Unspecified => pill(Tone::Ok, "Active"),
        UserStatus::Banned => pill(Tone::Warn, "Banned"),
        UserStatus::Disabled => pill(Tone::Off, "Disabled"),
        UserStatus::Expired => pill(Tone::Warn, "Expired"),
        UserStatus::AuthenticatorOff => pill(Tone::Off, "Authenticator off"),
        UserStatus::HashTooWeak => pill(Tone::Error, "Hash too weak"),
        UserStatus::Locked => pill(Tone::Warn, "Locked"),
    }
}

/// What the status means for a login.
pub(super) const fn meaning(user: &User) -> &'static str {
    match user.status {
        UserStatus::Active if user.certificate_sha256.is_some() => {
            "Each login also checks that its certificate is neither expired nor revoked."
        }
        UserStatus::Active | UserStatus::Unspecified => "Nothing blocks this user.",
        UserStatus::Banned | UserStatus::HashTooWeak => "Every login is denied.",
        UserStatus::Disabled => "Every login is denied until you enable the user.",
        UserStatus::Expired => "Every login is denied until you change its expiry.",
        UserStatus::AuthenticatorOff => "Logins do not reach this user.",
        UserStatus::Locked => "Some logins are denied for now.",
    }
}

/// The status, and what it means for a login.
pub(super) fn sentence(user: &User) -> Markup {
    let meaning = meaning(user);
    html! { span { (status_pill(user)) " " (meaning) } }
}

/// The day of the last login, which is counted in UTC. The text is empty if no login is recorded.
pub(crate) fn last_login(now: Timestamp, user: &User) -> String {
    let Some(day) = user.last_login else {
        return String::new();
    };
    match format::time_between(day, now).as_secs() / 3600 {
        0..24 => "Today".to_owned(),
        24..48 => "Yesterday".to_owned(),
        _ => format::day(day),
    }
}

/// The form that bans this user. A ban of a user name also applies to a user that is looked up by its client ID.
pub(crate) fn ban_url(user: &User) -> String {
    let owner = user.key.owner();
    urls::with(
        "/bans/new",
        &[
            ("name", &user.key.user_id),
            ("kind", "username"),
            ("namespace", owner.namespace()),
            ("back", &url_of(user, "")),
        ],
    )
}

/// Explains the obstacles to a login, and offers to remove them.
pub(crate) fn banners(session: &Session, user: &User) -> Markup {
    let weak_hash = html! {
        strong { "The password hash is too weak for a login." } " Set a new password, or allow legacy hashes in the authenticator."
    };
    html! {
        @if let Some(ban) = &user.ban { (ban_banner(session, user, ban)) }
        @if user.status == UserStatus::HashTooWeak { (banner(Tone::Warn, &weak_hash, None)) }
        @if user.lock.is_locked() { (lock_banner(session, user)) }
    }
}

fn ban_banner(session: &Session, user: &User, ban: &Ban) -> Markup {
    let end = match ban.until {
        Some(end) => format!("until {}", format::date_time(end)),
        None => "for good".to_owned(),
    };
    let text = html! {
        strong { "The " (ban.subject.kind()) " " (ban.subject.visible()) " is banned " (end) "." }
        @if !ban.reason.is_empty() { " Reason: " (ban.reason) }
    };
    let kind = if matches!(ban.subject, ClientSelector::ClientId(_)) {
        "client_id"
    } else {
        "username"
    };
    let mut why_disabled = session.why_disabled(op::ChangeBans);
    if session.namespace().is_some_and(|own| own != ban.namespace) {
        why_disabled = Some("Only the operators of the cluster can lift this ban.");
    }
    let lift = html! {
        form method="post" action="/bans/remove" {
            (hidden("kind", kind)) (hidden("value", &ban.subject.to_string()))
            (hidden("namespace", &ban.namespace)) (hidden("back", &url_of(user, "")))
            (Button::new("Lift ban").disabled(why_disabled))
        }
    };
    banner(Tone::Warn, &text, Some(lift))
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
    let unlocked = session
        .admin()
        .directory
        .unlock_user(&call, owner.namespace(), &user_id)
        .await?;
    Ok(unlock_receipt(&user_id, &unlocked.warnings).redirect(&urls::user(&owner, &user_id, "")))
}
