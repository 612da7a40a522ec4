//! The list of changes and the list of all audit events, with their filter.

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{AuthenticatorKey, Timestamp, default_id};
use portcullis_server::admin::{Call, ClusterView, WholeCluster, op};
use portcullis_server::audit::{AuditEvent, AuditFilter, AuditOutcome};
use portcullis_server::words::changes::{describe, detail_lines, object_name};
use portcullis_server::{audit, words};
use portcullis_store::{ChangeAction, ChangedObject};
use serde::Deserialize;

use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::time_range::{TimeLimits, TimeRange};
use crate::ui::{
    Button, Field, FormErrors, Tone, banner, contains_in_any_case, empty_state, format, link, node_name, pill, select,
    table, text,
};
use crate::urls;
use crate::web::page_error::PageError;
use crate::web::request::Session;

const PAGE_SIZE: u32 = 50;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ChangeQuery {
    actor: String,
    object: String,
    outcome: String,
    /// The newest revision of a page of changes, or the newest time of a page of events.
    until: Option<u64>,
}

/// One page of changes or events.
#[derive(Default)]
struct Listing {
    list: Markup,
    /// The `until` of the next page, if there is one.
    next_until: Option<u64>,
}

impl ChangeQuery {
    /// Whether the name of the author contains the text of the filter, or its API key has that id.
    fn matches_actor(&self, event: &AuditEvent) -> bool {
        let wanted = self.actor.trim();
        contains_in_any_case(&event.actor, wanted) || wanted == event.key_id
    }

    /// Whether a name that the list shows for a change contains the text of the filter, or one of its ids equals that text.
    fn matches_object(&self, admin: &ClusterView, event: &AuditEvent) -> bool {
        let wanted = self.object.trim();
        let shown_name = object_name(admin, event);
        let mut names = vec![
            shown_name.as_str(),
            event.name.as_str(),
            words::authenticator(&event.authenticator),
        ];
        names.extend(event.objects.iter().map(|id| words::authenticator(id)));
        let has_names_in_detail =
            ChangeAction::CreatedApiKey.is(&event.action) || ChangedObject::of(&event.action) == ChangedObject::Users;
        if has_names_in_detail {
            names.push(&event.detail);
        }
        for difference in &event.differences {
            if difference.field == "groups" {
                names.extend([difference.before.as_str(), difference.after.as_str()]);
            }
        }
        if names.iter().any(|name| contains_in_any_case(name, wanted)) {
            return true;
        }

        let mut ids = [&event.authenticator, &event.chain].into_iter().chain(&event.objects);
        ids.any(|id| id.eq_ignore_ascii_case(wanted))
    }

    /// The nodes compare whole ids and names, so this replaces the names that pages show.
    fn audit_filter(&self, admin: &ClusterView) -> AuditFilter {
        AuditFilter {
            actor: stored_actor(admin, self.actor.trim()),
            object: stored_object(admin, self.object.trim()),
            outcome: self.outcome.clone(),
            limit: PAGE_SIZE + 1,
            ..AuditFilter::default()
        }
    }

    /// Renders the filter, and the list unless the filter is invalid.
    fn page(&self, session: &Session, url: &str, range: &TimeRange, found: Result<Listing, FormErrors>) -> Response {
        let query = [
            ("actor", &*self.actor),
            ("object", &self.object),
            ("outcome", &self.outcome),
        ];
        let filtered = urls::with(&urls::with(url, &query), &range.query());
        let errors = found.as_ref().err().cloned().unwrap_or_default();
        let Listing { list, next_until } = found.unwrap_or_default();
        let body = html! {
            @if session.may(op::ReadAudit) {
                nav.tabs aria-label="Lists" {
                    @for (tab, name) in [("/changes", "Changes"), ("/changes/events", "All events")] {
                        a href=(tab) aria-current=[(tab == url).then_some("page")] { (name) }
                    }
                }
            }
            form.filters role="search" action=(url) {
                (text(Field::new("actor", "Operator").value(&self.actor)))
                (text(Field::new("object", "User or authenticator").value(&self.object)))
                @if url != "/changes" {
                    (select(Field::new("outcome", "Result").value(&self.outcome), &[("", "Any"), ("ok", "Done"), ("denied", "Denied"), ("failed", "Failed")]))
                }
                (range.fields(&errors))
                (Button::new("Filter"))
                @if filtered != url { (link(url, "Show all")) }
                (TimeRange::help())
            }
            div.stack.folding { (list) }
            @if let Some(until) = next_until { p { (link(&urls::with(&filtered, &[("until", &until.to_string())]), "Older")) } }
        };
        let page = DashboardPage::new(Section::Changes, "Changes", body).lead(html! { "Who did what, newest first." });
        session.page(page.refused(!errors.is_empty()))
    }
}

/// The name of an account or API key in its stored letter case. An unknown name stays as it was typed.
fn stored_actor(admin: &ClusterView, typed: &str) -> String {
    let accounts = admin.accounts();
    let keys = admin.operators();
    let account_names = accounts.iter().map(|account| account.name.as_str());
    let key_names = keys.iter().map(|key| key.name.as_str());
    let found = account_names
        .chain(key_names)
        .find(|name| name.eq_ignore_ascii_case(typed));
    found.unwrap_or(typed).to_owned()
}

/// The id of the authenticator or API key that pages show with this name. Any other name stays as it was typed.
fn stored_object(admin: &ClusterView, typed: &str) -> String {
    let stored_ids = admin
        .authenticators_and_sources("")
        .into_iter()
        .map(|view| view.record.key.id);
    let default_ids = portcullis_backends::kinds()
        .iter()
        .map(|kind| default_id(kind.mechanism, kind.backend));
    for id in stored_ids.chain(default_ids) {
        if words::authenticator(&id).eq_ignore_ascii_case(typed) {
            return id;
        }
    }
    match admin.operators().iter().find(|key| key.name == typed) {
        Some(key) => key.id.clone(),
        None => typed.to_owned(),
    }
}

/// A database that has the user.
struct UserDatabase {
    key: AuthenticatorKey,
    /// The revision of the user's last change.
    user_revision: u64,
}

/// Finds the imports that can have stored a user, because imports record no names.
struct ImportsOfUser<'a> {
    name: &'a str,
    databases: Vec<UserDatabase>,
}

impl<'a> ImportsOfUser<'a> {
    fn new(admin: &ClusterView, name: &'a str) -> Self {
        let views = admin.authenticators("").into_iter().filter(|view| view.keeps_users);
        let databases = views.filter_map(|view| {
            let revision = admin.local_user(&view.record.key.clone().into(), name).ok()?.revision;
            Some(UserDatabase {
                key: view.record.key,
                user_revision: revision,
            })
        });
        Self {
            name,
            databases: databases.collect(),
        }
    }

    /// The caller must pass every change, newest first.
    fn includes(&mut self, event: &AuditEvent) -> bool {
        let is_about = |key: &AuthenticatorKey| key.chain == event.chain && key.id == event.authenticator;
        let created_the_user = ChangeAction::CreatedUser.is(&event.action) && event.name == self.name;
        if created_the_user || ChangeAction::CreatedAuthenticator.is(&event.action) {
            // No earlier import can have stored this user.
            self.databases.retain(|database| !is_about(&database.key));
        }
        ChangeAction::ImportedUsers.is(&event.action)
            && self
                .databases
                .iter()
                .any(|database| is_about(&database.key) && event.revision <= database.user_revision)
    }
}

/// `GET /changes`.
pub(crate) async fn changes(
    session: Session,
    Query(query): Query<ChangeQuery>,
    Query(range): Query<TimeRange>,
) -> Response {
    let found = range
        .read(session.now())
        .map(|times| change_table(&session, &query, times));
    query.page(&session, "/changes", &range, found)
}

fn change_table(session: &Session, query: &ChangeQuery, limits: TimeLimits) -> Listing {
    let TimeLimits { since, until } = limits;
    let admin = session.admin();
    let name = query.object.trim();
    let mut imports = ImportsOfUser::new(admin, name);
    let mut events = admin.change_events().filter_map(|event| {
        let is_import = imports.includes(&event);
        let is_on_earlier_page = query.until.is_some_and(|newest| event.revision > newest);
        let is_in_range =
            since.is_none_or(|since| since <= event.at()) && until.is_none_or(|until| event.at() <= until);
        if is_on_earlier_page || !is_in_range || !query.matches_actor(&event) {
            return None;
        }
        let is_shown = (is_import || query.matches_object(admin, &event)) && !admin.changed_nothing(event.revision);
        is_shown.then_some((event, is_import))
    });
    let rows = html! {
        @for (event, is_import) in events.by_ref().take(PAGE_SIZE as usize) {
            tr {
                td.muted { (format::moment(session.now(), event.at())) }
                td { (event.actor) }
                th scope="row" { a href={ "/changes/" (event.revision) } { (describe(admin, &event)) } }
                td.muted.values {
                    @for line in detail_lines(admin, &event) { div { (line) } }
                    @if is_import { div { "It can include " (name) "." } }
                }
            }
        }
    };
    let list = if rows.0.is_empty() {
        empty_state("No matching changes", "Change or clear the filter.", &html! {})
    } else {
        table("Changes", &["When", "Operator", "Change", "Details"], &rows)
    };
    let next_until = events.next().map(|(event, _)| event.revision);
    Listing { list, next_until }
}

/// `GET /changes/events`.
pub(crate) async fn events(
    session: Session,
    Query(query): Query<ChangeQuery>,
    Query(range): Query<TimeRange>,
) -> Result<Response, PageError> {
    let call = session.call(op::ReadAudit, WholeCluster)?;
    let found = match range.read(session.now()) {
        Ok(times) => Ok(event_table(&session, &call, &query, times).await),
        Err(errors) => Err(errors),
    };
    Ok(query.page(&session, "/changes/events", &range, found))
}

async fn event_table(
    session: &Session,
    call: &Call<op::ReadAudit>,
    query: &ChangeQuery,
    limits: TimeLimits,
) -> Listing {
    let TimeLimits { since, until } = limits;
    let admin = session.admin();
    let filter = AuditFilter {
        since: since.map(audit::timestamp),
        until: query.until.map(Timestamp).or(until).map(audit::timestamp),
        ..query.audit_filter(admin)
    };
    let found = admin.audit.audit_events(call, &filter).await;
    let rows = html! {
        @for event in found.events.iter().take(PAGE_SIZE as usize) {
            (event_row(session, event))
        }
    };
    let list = html! {
        @for node in found.silent_nodes.keys() {
            (banner(Tone::Warn, &html! { (node_name(*node)) " does not answer. Its events are missing." }, None))
        }
        @if rows.0.is_empty() { (empty_state("No matching events", "This filter needs whole names.", &html! {})) }
        @else { (table("Events", &["When", "Operator", "Event", "Result", "From", "Node"], &rows)) }
    };
    // The next page must begin earlier, even if a whole page has the same millisecond.
    let latest = query.until.map_or(u64::MAX, |until| until.saturating_sub(1));
    let first_of_next_page = found.events.get(PAGE_SIZE as usize);
    Listing {
        list,
        next_until: first_of_next_page.map(|event| event.at().0.min(latest)),
    }
}

fn event_row(session: &Session, event: &AuditEvent) -> Markup {
    html! {
        tr {
            td.muted { (format::moment(session.now(), event.at())) }
            td { @if event.actor.is_empty() { span.muted { "Unknown" } } @else { (event.actor) } }
            th scope="row" title=(event.method) {
                (describe(session.admin(), event))
                @if event.count > 0 && event.action.is_empty() {
                    " (" (format::count_of(event.count, if event.actor.is_empty() { "more time" } else { "time" })) ")"
                }
            }
            td title=(event.reason) {
                @match AuditOutcome::of(event) {
                    Some(AuditOutcome::Ok) => (pill(Tone::Ok, "Done")),
                    Some(AuditOutcome::Denied) => (pill(Tone::Warn, "Denied")),
                    Some(AuditOutcome::Cancelled) => (pill(Tone::Off, "Cancelled")),
                    _ => (pill(Tone::Error, "Failed")),
                }
            }
            td { (event.address) " " span.muted { (event.interface) } }
            td { (node_name(event.node)) }
        }
    }
}
