//! The section of a user's page with its passwords, its certificates and its client ID.

use maud::{Markup, Render, html};
use portcullis_model::auth::{Timestamp, UserKind};
use portcullis_server::admin::{AppliedRules, User, op};
use portcullis_server::words;

use super::editor::try_url;
use super::list::{databases_with_kinds, hash_name};
use super::page::{edit_link, url_of};
use super::status::{last_login, status_pill};
use crate::permissions::shown::{action_link, heading};
use crate::ui::{Tone, format, pill};
use crate::urls;
use crate::web::request::Session;

const SECONDS_OF_A_DAY: u64 = 24 * 3600;

#[derive(Default)]
struct CredentialRow {
    name: String,
    value: Markup,
    usage: String,
    state: Markup,
    action: Markup,
}

impl Render for CredentialRow {
    fn render(&self) -> Markup {
        let has_only_value = self.usage.is_empty() && self.state.0.is_empty();
        html! { li {
            strong { (self.name) } " " span.whole[has_only_value] { (self.value) } " "
            @if !has_only_value { span.muted { (self.usage) } " " span { (self.state) } " " }
            span.num { (self.action) }
        } }
    }
}

pub(super) const fn noun(user: &User) -> &'static str {
    if user.certificate_sha256.is_some() {
        "certificate"
    } else {
        "password"
    }
}

pub(super) fn end_time(until: Timestamp) -> String {
    format::time(until, "%-d %b, %R")
}

/// Nodes write the last login in batches, so this sentence can be a few minutes behind.
pub(super) fn usage_sentence(user: &User) -> String {
    if user.uses_old_password {
        format!(
            "No login with the new {} is recorded yet. That can take some minutes.",
            noun(user)
        )
    } else {
        format!("Its last login used the new {}.", noun(user))
    }
}

pub(super) fn rotation_line(user: &User, now: Timestamp) -> Markup {
    let Some(until) = user.old_password_until else {
        return html! {};
    };
    let left = format::time_between(now, until);
    let days = (left.as_secs() + SECONDS_OF_A_DAY / 2) / SECONDS_OF_A_DAY;
    let left = if days >= 2 {
        format::count_of(days, "day")
    } else {
        format::wait(left)
    };
    let text = format!("{} rotation ends in {left}.", words::capitalized(noun(user)));
    html! { span { (pill(Tone::Warn, &text)) " " (usage_sentence(user)) } }
}

fn description(user: &User) -> Markup {
    html! { @match user.certificate_sha256.as_deref() {
        None if user.hash == "generated" => "Generated",
        None => { "Hashed with " (hash_name(user)) },
        Some("") => "Any certificate of the CA",
        Some(pin) => { "Pinned " code title=(pin) { (pin.get(..12).unwrap_or(pin)) "…" } },
    } }
}

fn usage(now: Timestamp, user: &User) -> String {
    match user.last_login {
        Some(_) => format!("Last used: {}", last_login(now, user)),
        None => "No use recorded".to_owned(),
    }
}

fn own_rows(session: &Session, user: &User) -> Vec<CredentialRow> {
    let noun = noun(user);
    let mut current = CredentialRow {
        name: words::capitalized(noun),
        value: description(user),
        usage: usage(session.now(), user),
        ..CredentialRow::default()
    };
    let Some(until) = user.old_password_until else {
        return vec![current];
    };

    current.name = format!("New {noun}");
    current.state = html! { span.muted { "Does not end" } };
    let mut old = CredentialRow {
        name: format!("Old {noun}"),
        value: html! { "Still works" },
        usage: String::new(),
        state: pill(Tone::Warn, &format!("Ends {}", end_time(until))),
        action: action_link(
            &url_of(user, "/end-rotation"),
            "End now",
            session.why_disabled(op::UpdateUser),
        ),
    };
    if user.uses_old_password {
        old.usage = std::mem::replace(&mut current.usage, "No use recorded".to_owned());
    }
    vec![current, old]
}

/// The users of this name in the other databases of the chain.
fn namesake_rows(session: &Session, user: &User) -> Vec<CredentialRow> {
    let owner = user.key.owner();
    let mut rows = Vec::new();
    for (database, kind) in databases_with_kinds(session) {
        let database = database.in_namespace(owner.namespace());
        if database.chain() != owner.chain() || database == owner {
            continue;
        }
        let Ok(namesake) = session.admin().local_user(&database, &user.key.user_id) else {
            continue;
        };
        let name = match kind {
            UserKind::Certificate => "Certificate",
            UserKind::Password | UserKind::Scram => words::authenticator(database.authenticator_id()),
        };
        rows.push(CredentialRow {
            name: name.to_owned(),
            value: description(&namesake),
            usage: usage(session.now(), &namesake),
            state: status_pill(&namesake),
            action: html! { a href=(url_of(&namesake, "")) aria-label={ "Open " (name) } { "Open" } },
        });
    }
    rows
}

/// How the device of a tenant names its namespace.
fn login_name_row(session: &Session, user: &User, login_name: &str) -> CredentialRow {
    let owner = user.key.owner();
    let has_separator = login_name != user.key.user_id;
    let settings = urls::authenticator(&owner.authenticator(), "/settings");
    CredentialRow {
        name: "Logs in as".to_owned(),
        value: html! {
            code { (login_name) }
            @if !has_separator {
                ", at a broker that names the namespace " (owner.namespace()) "."
                @if session.may(op::UpdateAuthenticator) {
                    p.small.muted { "With a " a href=(settings) { "namespace separator" } ", the device can name it in its username." }
                }
            }
        },
        ..CredentialRow::default()
    }
}

pub(super) fn section(session: &Session, user: &User, applied: &AppliedRules) -> Markup {
    let required = &applied.required_client_id;
    let mut prefix = None;
    if !applied.namespace.is_empty()
        && let Ok(chain) = session.admin().chain_rules(&user.key.chain)
    {
        prefix = chain.client_id_prefix_of(&applied.namespace);
    }
    let client_id = CredentialRow {
        name: "Client ID".to_owned(),
        value: html! {
            @if !required.is_empty() { "Only " code { (required) } }
            @else if let Some(prefix) = prefix { "Must begin with " code { (prefix) } }
            @else { "Any" }
        },
        action: edit_link(session, user, "client_id", "Change"),
        ..CredentialRow::default()
    };
    let try_link = html! { @if session.may(op::TestLogin) { a href=(try_url(user)) { "Try a login" } } };
    html! {
        section.credentials {
            (heading("Credentials", "", &try_link))
            ul.lines role="list" {
                @if !applied.namespace.is_empty() { (login_name_row(session, user, &applied.login_name)) }
                @for row in own_rows(session, user) { (row) }
                (client_id)
                @for row in namesake_rows(session, user) { (row) }
            }
        }
    }
}
