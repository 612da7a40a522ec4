//! The list of changes and the list of all audit events, with their filter.

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{AuthenticatorKey, Timestamp, default_id};
use portcullis_server::admin::{Call, ClusterView, WholeCluster, op};
use portcullis_server::audit::{AuditEvent, AuditFilter, AuditOutcome};
use portcullis_server::words::changes::{describe, details, object_name};
use portcullis_server::{audit, words};
use serde::Deserialize;

use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::time_range::{TimeLimits, TimeRange};
use crate::ui::{
    Button, Field, FormErrors, Tone, banner, empty_state, format, link, node_name, pill, select, table, text,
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

impl ChangeQuery {
    /// Whether the names that the list shows for a change, or its ids, contain the texts of the filter.
    fn matches(&self, admin: &ClusterView, event: &AuditEvent) -> bool {
        let is_among = |wanted: &str, names: &[&str]| {
            let wanted = wanted.trim().to_lowercase();
            names.iter().any(|name| name.to_lowercase().contains(&wanted))
        };
        let name = object_name(admin, event);
        let authenticator = words::authenticator(&event.authenticator);
        // Only these details have names.
        let detail = if ["created API key", "deleted users"].contains(&&*event.action) {
            &*event.detail
        } else {
            ""
        };
        let is_object = is_among(&self.object, &[&name, &event.name, authenticator, detail])
            || event
                .objects
                .iter()
                .any(|id| is_among(&self.object, &[words::authenticator(id)]))
            || [&event.authenticator, &event.chain]
                .into_iter()
                .chain(&event.objects)
                .any(|id| id.eq_ignore_ascii_case(self.object.trim()));
        is_object && (is_among(&self.actor, &[&event.actor]) || self.actor.trim() == event.key_id)
    }

    /// The nodes compare whole ids and names, so this replaces the names that pages show.
    fn audit_filter(&self, admin: &ClusterView) -> AuditFilter {
        let actor = self.actor.trim();
        let object = self.object.trim();
        let keys = admin.operators();
        let accounts = admin.accounts();
        let mut actors = accounts
            .iter()
            .map(|account| &*account.name)
            .chain(keys.iter().map(|key| &*key.name));
        let stored = admin.authenticators("").into_iter().map(|view| view.record.key.id);
        let mut ids = stored.chain(
            portcullis_backends::kinds()
                .iter()
                .map(|kind| default_id(kind.mechanism, kind.backend)),
        );
        let id = ids.find(|id| words::authenticator(id).eq_ignore_ascii_case(object));
        let id = id.or_else(|| Some(keys.iter().find(|key| key.name == object)?.id.clone()));
        AuditFilter {
            actor: actors
                .find(|name| name.eq_ignore_ascii_case(actor))
                .unwrap_or(actor)
                .to_owned(),
            object: id.unwrap_or_else(|| object.to_owned()),
            outcome: self.outcome.clone(),
            limit: PAGE_SIZE + 1,
            ..AuditFilter::default()
        }
    }

    /// `found`: the list, and the `until` of the next page.
    fn page(
        &self,
        session: &Session,
        url: &str,
        range: &TimeRange,
        found: Result<(Markup, Option<u64>), FormErrors>,
    ) -> Response {
        let query = [
            ("actor", &*self.actor),
            ("object", &self.object),
            ("outcome", &self.outcome),
        ];
        let filtered = urls::with(&urls::with(url, &query), &range.query());
        let errors = found.as_ref().err().cloned().unwrap_or_default();
        let (list, next) = found.unwrap_or_default();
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
            @if let Some(until) = next { p { (link(&urls::with(&filtered, &[("until", &until.to_string())]), "Older")) } }
        };
        let page = DashboardPage::new(Section::Changes, "Changes", body).lead(html! { "Who did what, newest first." });
        session.page(page.refused(!errors.is_empty()))
    }
}

/// Imports record no names. This finds those that can have stored a user, if it sees all changes, newest first.
struct ImportsOfUser<'a> {
    name: &'a str,
    /// Its databases, each with the revision of the user's last change.
    databases: Vec<(AuthenticatorKey, u64)>,
}

impl<'a> ImportsOfUser<'a> {
    fn new(admin: &ClusterView, name: &'a str) -> Self {
        let views = admin.authenticators("").into_iter().filter(|view| view.keeps_users);
        let databases = views.filter_map(|view| {
            let revision = admin.local_user(&view.record.key.clone().into(), name).ok()?.revision;
            Some((view.record.key, revision))
        });
        Self {
            name,
            databases: databases.collect(),
        }
    }

    fn includes(&mut self, event: &AuditEvent) -> bool {
        let is_about = |key: &AuthenticatorKey| key.chain == event.chain && key.id == event.authenticator;
        if event.action == "created authenticator" || event.action == "created user" && event.name == self.name {
            self.databases.retain(|(key, _)| !is_about(key));
        }
        event.action == "imported users"
            && self
                .databases
                .iter()
                .any(|(key, last)| is_about(key) && event.revision <= *last)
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

fn change_table(
    session: &Session,
    query: &ChangeQuery,
    TimeLimits { since, until }: TimeLimits,
) -> (Markup, Option<u64>) {
    let admin = session.admin();
    let name = query.object.trim();
    let mut imports = ImportsOfUser::new(admin, name);
    let any_object = ChangeQuery {
        actor: query.actor.clone(),
        ..ChangeQuery::default()
    };
    let mut events = admin.change_events().filter_map(|event| {
        let is_import = imports.includes(&event);
        let is_shown = query.until.is_none_or(|until| event.revision <= until)
            && since <= Some(event.at())
            && until.is_none_or(|until| event.at() <= until)
            && if is_import { &any_object } else { query }.matches(admin, &event)
            && !admin.changed_nothing(event.revision);
        is_shown.then_some((event, is_import))
    });
    let rows = html! {
        @for (event, is_import) in events.by_ref().take(PAGE_SIZE as usize) {
            tr {
                td.muted { (format::moment(session.now(), event.at())) }
                td { (event.actor) }
                th scope="row" { a href={ "/changes/" (event.revision) } { (describe(admin, &event)) } }
                td.muted { (details(admin, &event)) @if is_import { " · can include " (name) } }
            }
        }
    };
    let list = if rows.0.is_empty() {
        empty_state("No matching changes", "Change or clear the filter.", &html! {})
    } else {
        table("Changes", &["When", "Operator", "Change", "Details"], &rows)
    };
    (list, events.next().map(|(event, _)| event.revision))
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
    TimeLimits { since, until }: TimeLimits,
) -> (Markup, Option<u64>) {
    let admin = session.admin();
    let filter = AuditFilter {
        since: since.map(audit::timestamp),
        until: query.until.map(Timestamp).or(until).map(audit::timestamp),
        ..query.audit_filter(admin)
    };
    let found = admin.audit_events(call, &filter).await;
    let rows = html! {
        @for event in found.events.iter().take(PAGE_SIZE as usize) {
            tr {
                td.muted { (format::moment(session.now(), event.at())) }
                td { @if event.actor.is_empty() { span.muted { "Unknown" } } @else { (event.actor) } }
                th scope="row" title=(event.method) {
                    (describe(admin, event))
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
    (
        list,
        found
            .events
            .get(PAGE_SIZE as usize)
            .map(|event| event.at().0.min(latest)),
    )
}
