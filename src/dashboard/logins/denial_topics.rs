//! The list of the topics that clients were denied.

use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{Action, AuthenticatorKey, DeniedTopic, PermissionSource, Timestamp, UserOwner};
use portcullis_server::admin::{ChainName, ClusterTopicDenial, TopicDenialFilter, TopicDenialList, op};
use portcullis_server::words;

use super::denials::DenialQuery;
use crate::app_state::AppState;
use crate::permissions::check::NOT_SENT;
use crate::rules::bans;
use crate::rules::bans::effect::sortable_address;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::time_range::TimeRange;
use crate::ui::{Button, empty_state, format, hidden, icon, link, table};
use crate::urls;
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(crate) const URL: &str = "/denials?kind=topics";
const PAGE_SIZE: i32 = 50;
const COLUMNS: [&str; 6] = ["Last", "Client", "Action and topic", "Denied by", ">Count", "Actions"];
const RANGES: [(&str, &str); 3] = [("", "Last 24 h"), ("1h", "Last hour"), ("10m", "Last 10 min")];
const SOURCES: [(PermissionSource, &str); 9] = [
    (PermissionSource::NoMatch, "No match"),
    (PermissionSource::ClientRule, "Own rule"),
    (PermissionSource::NameRule, "Name"),
    (PermissionSource::GroupRule, "Group"),
    (PermissionSource::NamespaceRule, "Namespace"),
    (PermissionSource::RuleSource, "Source"),
    (PermissionSource::ChainRule, "Chain"),
    (PermissionSource::Ban, "Ban"),
    (PermissionSource::UserStatus, "User status"),
];

/// `GET /denials?kind=topics`.
pub(super) fn page(session: &Session, query: &DenialQuery, range: &TimeRange) -> Result<Response, PageError> {
    let call = session.call(op::ListDenials, ChainName(query.chain.clone()))?;
    let limits = range
        .read(session.now())
        .map_err(|_| PageError::invalid_request("The time range is not valid."))?;
    let mut sources = SOURCES.into_iter().map(|(source, _)| source);
    let filter = TopicDenialFilter {
        since: limits.since,
        until: limits.until,
        client_or_topic: query.client.clone(),
        source: sources.find(|source| source.name() == query.rule),
        namespace: query.namespace.clone(),
        ..TopicDenialFilter::default()
    };
    let found = session
        .admin()
        .denials
        .list_topic_denials(&call, filter, PAGE_SIZE, &query.after)?;

    let url = urls::with(URL, &query.shared());
    let url = urls::with(&url, &[("rule", &query.rule)]);
    let url = urls::with(&url, &range.query());
    let is_filtered = url != URL;
    let body = html! {
        (query.toolbar(&filters(query, range), is_filtered))
        @if !found.page.items.is_empty() {
            (list(session, &found, &url))
        } @else if is_filtered || found.total > 0 {
            (empty_state("No matching denials", "Change or clear the filter.", &link(URL, "Show all")))
        } @else {
            (empty_state("No denied topics", "If a client may not publish or subscribe, the topic and the rule appear here.", &html! {}))
        }
    };
    let clients = match found.clients {
        0 => "No client was".to_owned(),
        1 => "1 client was".to_owned(),
        many => format!("{} clients were", format::count(many as u64)),
    };
    let lead = html! {
        @if is_filtered {
            p { (clients) " denied a topic that matches the filter. " a href=(URL) { "Show all" } }
        } @else if let Some(start) = found.known_since {
            span { (clients) " denied a topic since " (format::moment(session.now(), start)) "." }
        } @else {
            (clients) " denied a topic in the last 24 hours."
        }
    };
    let actions = bans::add_button(session, &query.namespace);
    Ok(session.page(
        DashboardPage::new(Section::Denials, "Denials", body)
            .lead(lead)
            .actions(actions),
    ))
}

fn filters(query: &DenialQuery, range: &TimeRange) -> Markup {
    let [(_, from), _] = range.query();
    let search = "Name, address or topic";
    html! {
        form.topic-filters role="search" action="/denials" {
            div.with-button {
                input type="text" name="client" value=(query.client) placeholder=(search) aria-label=(search)
                    autocomplete="off" spellcheck="false" autocapitalize="none";
                button.plain.square aria-label="Find" { (icon("search")) }
            }
            select name="rule" aria-label="Denied by" data-submit {
                option value="" selected[query.rule.is_empty()] { "Any rule" }
                @for (source, label) in SOURCES { option value=(source.name()) selected[source.name() == query.rule] { (label) } }
            }
            select name="from" aria-label="Time" data-submit {
                @for (value, label) in RANGES { option value=(value) selected[value == from] { (label) } }
                @if RANGES.iter().all(|(value, _)| *value != from) { option value=(from) selected { "Since " (from) } }
            }
            noscript { (Button::new("Filter")) }
            (hidden("kind", "topics"))
            (query.hidden_fields())
        }
    }
}

/// `url` is the address of the first page, with the filter.
fn list(session: &Session, found: &TopicDenialList, url: &str) -> Markup {
    let page = &found.page;
    let count = |number: usize| format::count(number as u64);
    html! {
        div.denied-topics {
            (table("Denied topics", &COLUMNS, &html! { @for denial in &page.items { (row(session, denial)) } }))
            div.actions.pages {
                span.muted { (count(found.skipped + 1)) "–" (count(found.skipped + page.items.len())) " of " (count(found.total)) }
                @if found.skipped > 0 { (link(url, "Newest")) }
                @if !page.next_page_token.is_empty() { (link(&urls::with(url, &[("after", &page.next_page_token)]), "Older")) }
            }
        }
    }
}

fn row(session: &Session, denial: &ClusterTopicDenial) -> Markup {
    let denied = &*denial.denied;
    let name = client_name(denied);
    let has_second_name = denied.has_own_client_id && denied.client_id != name;
    html! {
        tr data-username=(denied.username) data-clientid=[denied.has_own_client_id.then_some(&denied.client_id)]
            data-address=[sortable_address(&denied.peer_host)] data-namespace=(denied.namespace) {
            td.muted { (time_of_day(session.now(), denial.last_at)) }
            th scope="row" {
                @match user_url(session, denied) { Some(url) => a href=(url) { (name) }, None => (name) }
                @if !denied.namespace.is_empty() && session.namespace().is_none() { span.muted { " in " (denied.namespace) } }
                small { span.address { (denied.peer_host) } @if has_second_name { " " span { "ID " (denied.client_id) } } }
            }
            td {
                (words::action(denied.action))
                span.muted {
                    @if let Some(qos @ 1..) = denied.qos { ", QoS " (qos) }
                    @if denied.retain == Some(true) { ", retained" }
                }
                @if denied.topic.is_empty() && !denied.can_be_checked { small { "Topic not recorded" } } @else { code { (denied.topic) } }
            }
            td.muted[denied.origin.source == PermissionSource::NoMatch] { (words::denied_by(denied)) small { (denied.rule) } }
            td.num { (format::count(denial.count)) }
            td.num { @if let Some(url) = check_url(denied) { a href=(url) aria-label={ "Check " (denied.topic) " for " (name) } { "Check" } } }
        }
    }
}

/// The newest rows, for the start page.
pub(crate) fn latest(app: &AppState, limit: i32) -> Markup {
    let found = app.admin.latest_topic_denials(limit).unwrap_or_default();
    html! {
        ul.rows id="denied-topics" role="list" data-pause {
            @for denial in &found {
                @let denied = &*denial.denied;
                li {
                    span.cut { strong { (client_name(denied)) } " " span.muted { (words::action(denied.action)) } " " code { (denied.topic) } }
                    @if let Some(url) = check_url(denied) { a href=(url) aria-label={ "Check " (denied.topic) " for " (client_name(denied)) } { "Check" } }
                }
            }
            @if found.is_empty() { li.muted { "No denied topics" } }
        }
    }
}

fn client_name(denied: &DeniedTopic) -> &str {
    let names = [&*denied.user_id, &denied.username, &denied.client_id];
    names.into_iter().find(|name| !name.is_empty()).unwrap_or("No name")
}

fn time_of_day(now: Timestamp, at: Timestamp) -> Markup {
    html! {
        time title=(format::date_time(at)) { (format::time(at, "%T")) }
        @if format::time(at, "%F") != format::time(now, "%F") { small { (format::time(at, "%-d %b")) } }
    }
}

/// The page of the client's built-in user, if that still exists.
fn user_url(session: &Session, denied: &DeniedTopic) -> Option<String> {
    let authenticator = AuthenticatorKey {
        chain: denied.chain.clone(),
        id: denied.authenticator.clone(),
    };
    let owner = UserOwner::new(&authenticator, &denied.namespace);
    session.admin().local_user(&owner, &denied.user_id).ok()?;
    Some(urls::user(&owner, &denied.user_id, ""))
}

/// The page *Permissions* with the same question. Returns `None` if a name or the topic is shortened or hidden.
pub(crate) fn check_url(denied: &DeniedTopic) -> Option<String> {
    if !denied.can_be_checked {
        return None;
    }
    let action = match denied.action {
        Action::Publish => "publish",
        Action::Subscribe => "subscribe",
        Action::Receive => "receive",
    };
    let qos = denied.qos.map_or_else(|| NOT_SENT.to_owned(), |qos| qos.to_string());
    let retain = match denied.retain {
        Some(true) => "true",
        Some(false) => "",
        None => NOT_SENT,
    };
    let question = [
        ("namespace", &*denied.namespace),
        ("username", &denied.username),
        ("clientid", &denied.client_id),
        ("peerhost", &denied.peer_host),
        ("action", action),
        ("topic", &denied.topic),
        ("qos", &qos),
        ("retain", retain),
        ("authenticator", &denied.authenticator),
    ];
    Some(urls::with(&urls::permissions(&denied.chain), &question))
}
