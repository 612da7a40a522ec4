//! The section of a user's page with its last denied logins and topics.

use std::cmp::Reverse;

use maud::{Markup, html};
use portcullis_model::auth::Timestamp;
use portcullis_server::admin::{AdminError, ClusterDenial, ClusterTopicDenial, User};
use portcullis_server::words;

use crate::logins::denial_topics::check_url;
use crate::permissions::shown::heading;
use crate::ui::format;
use crate::urls;
use crate::web::request::Session;

const SHOWN_DENIALS: usize = 5;

struct DenialRow {
    at: Timestamp,
    action: String,
    subject: Markup,
    why: String,
    count: u64,
    link: Markup,
}

fn topic_row(denial: &ClusterTopicDenial) -> DenialRow {
    let denied = &denial.denied;
    DenialRow {
        at: denial.last_at,
        action: words::action(denied.action).to_lowercase(),
        subject: html! { code { (denied.topic) } },
        why: words::denied_by(denied),
        count: denial.count,
        link: html! { @if let Some(url) = check_url(denied) { a href=(url) { "Check" } } },
    }
}

fn login_row(denial: &ClusterDenial) -> DenialRow {
    let login = &denial.login;
    DenialRow {
        at: denial.last_at,
        action: "login".to_owned(),
        subject: html! {
            @if !login.client_id.is_empty() { span.muted { "Client ID " } code { (login.client_id) } " " }
            @if !login.peer_host.is_empty() { span.muted { "from " (login.peer_host) } }
        },
        why: words::reason_at(login.reason, &login.step.id),
        count: denial.count,
        link: html! { a href=(urls::denial(&denial.id)) { "Show steps" } },
    }
}

pub(super) fn section(session: &Session, user: &User) -> Result<Markup, AdminError> {
    let denials = session.admin().denials_of_user(&user.key, SHOWN_DENIALS)?;
    let mut rows: Vec<_> = denials.topics.iter().map(topic_row).collect();
    rows.extend(denials.logins.iter().map(login_row));
    rows.sort_by_key(|row| Reverse(row.at));
    rows.truncate(SHOWN_DENIALS);

    let kind = if denials.topics.is_empty() { "" } else { "topics" };
    let owner = user.key.owner();
    let all = urls::with(
        "/denials",
        &[
            ("kind", kind),
            ("client", &user.key.user_id),
            ("namespace", owner.namespace()),
        ],
    );
    Ok(html! {
        section.user-denials {
            (heading("Recent denials", "", &html! { a href=(all) { "All denials" } }))
            @if rows.is_empty() { p.muted { "No denied login or topic is recorded." } } @else {
                ul.lines role="list" { @for row in rows { li {
                    span.muted { (format::ago(session.now(), row.at)) } " "
                    span { (row.action) } " " span { (row.subject) } " " span { (row.why) } " "
                    span.num.muted { "×" (format::count(row.count)) } " " span.num { (row.link) }
                } } }
            }
        }
    })
}
