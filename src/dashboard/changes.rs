//! The page *Changes*: who changed what, one change with its differences, and all audit events.

use axum::extract::{Path, Query};
use axum::response::Response;
use maud::{Markup, html};
use serde::Deserialize;

use super::authenticator_details::Tab;
use super::flash::Flash;
use super::page::{DashboardPage, Section};
use super::page_error::PageError;
use super::request::Session;
use super::ui::{Button, Field, Tone, banner, empty_state, link, node_name, pill, select, table, text};
use super::{format, urls, words};
use crate::admin::{self, Role, VersionedObject};
use crate::audit::{self, AuditEvent, AuditFilter, Difference};
use crate::auth::{AuthenticatorKey, GLOBAL_CHAIN, Timestamp};

const PAGE_SIZE: u32 = 50;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct ChangeQuery {
    actor: String,
    object: String,
    outcome: String,
    /// The newest revision of a page of changes, or the newest time of a page of events.
    until: Option<u64>,
}

impl ChangeQuery {
    fn filter(&self) -> AuditFilter {
        let [actor, object, outcome] = [&self.actor, &self.object, &self.outcome].map(|text| text.trim().to_owned());
        AuditFilter {
            actor,
            object,
            outcome,
            limit: PAGE_SIZE + 1,
            ..AuditFilter::default()
        }
    }

    /// `next`: the `until` of the next page.
    fn page(&self, session: &Session, url: &str, list: &Markup, next: Option<u64>) -> Response {
        let query = [
            ("actor", &*self.actor),
            ("object", &self.object),
            ("outcome", &self.outcome),
        ];
        let body = html! {
            @if session.role() == Role::Admin {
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
                (Button::new("Filter"))
            }
            (list)
            @if let Some(until) = next {
                p { (link(&urls::with(&urls::with(url, &query), &[("until", &until.to_string())]), "Older")) }
            }
        };
        session
            .page(DashboardPage::new(Section::Changes, "Changes", body).lead(html! { "Who did what, newest first." }))
    }
}

/// What follows the actor in a sentence: `imported 1,200 users`.
pub(super) fn describe(event: &AuditEvent) -> String {
    let authenticator = words::authenticator(&event.authenticator);
    let text = match event.action.split_once(' ') {
        Some((verb, "authenticator")) => format!("{verb} {authenticator}"),
        Some((verb, "users")) if event.count > 0 => format!("{verb} {}", format::count_of(event.count, "user")),
        Some(_) => format!("{} {}", event.action, event.name),
        None => format!("{} {authenticator} {}", describe_call(event), event.name),
    };
    match event.chain.as_str() {
        "" | GLOBAL_CHAIN => text.trim_end().to_owned(),
        chain => format!("{} (chain {chain})", text.trim_end()),
    }
}

/// Words for common requests that change nothing.
fn describe_call(event: &AuditEvent) -> &str {
    let method = event.method.as_str();
    match method {
        "POST /login" => "signed in",
        "POST /logout" => "signed out",
        "POST /try" => "tried a login",
        "GET /operators" => "viewed the operators",
        "GET /changes/events" => "viewed all events",
        _ if method.starts_with("POST /authenticators/new/") => "submitted a new authenticator",
        _ if method.ends_with("/settings") && !event.authenticator.is_empty() => "submitted the settings of",
        _ => method,
    }
}

/// A few words about what has changed.
pub(super) fn details(admin: &admin::Admin, event: &AuditEvent) -> String {
    match event.action.split_once(' ') {
        _ if !event.detail.is_empty() => words::capitalized(&event.detail),
        Some((_, "user" | "users")) => words::authenticator(&event.authenticator).to_owned(),
        Some(("changed", _)) => field_names(&admin.differences_at(event.revision, Role::Viewer)),
        _ => String::new(),
    }
}

fn field_names(differences: &[Difference]) -> String {
    match differences.len() {
        count @ 4.. => format!("{count} settings"),
        _ => differences
            .iter()
            .map(|difference| words::field(&difference.field))
            .collect::<Vec<_>>()
            .join(" · "),
    }
}

pub(super) fn difference_table(differences: &[Difference]) -> Markup {
    let rows = html! {
        @for Difference { field, before, after } in differences {
            tr { th scope="row" { (words::field(field)) } td.muted { code { (before) } } td { code { (after) } } }
        }
    };
    html! { @if !differences.is_empty() { (table("Differences", &["Setting", "Before", "After"], &rows)) } }
}

/// `GET /authenticators/{id}/changes`.
pub(super) async fn of_authenticator(session: Session, key: AuthenticatorKey) -> Result<Response, PageError> {
    let authenticator = session.authenticator(&key)?;
    let body = versions(&session, &VersionedObject::Authenticator(key), None)?;
    Ok(session.page(authenticator.page(&session, Tab::Changes, authenticator.name(), &body)))
}

fn nothing_found() -> Markup {
    empty_state("Nothing found", "Filters need the whole name.", &html! {})
}

/// `GET /changes`.
pub(super) async fn list(session: Session, Query(query): Query<ChangeQuery>) -> Response {
    let (admin, filter) = (session.admin(), query.filter());
    let matches = |event: &AuditEvent| filter.matches(event) && query.until.is_none_or(|until| event.revision <= until);
    let mut events = admin.change_events(session.role()).filter(matches);
    let rows = html! {
        @for event in events.by_ref().take(PAGE_SIZE as usize) {
            tr {
                td.muted { (format::ago(session.now(), event.at())) }
                td { (event.actor) }
                th scope="row" { a href={ "/changes/" (event.revision) } { (describe(&event)) } }
                td.muted { (details(admin, &event)) }
            }
        }
    };
    let list = if rows.0.is_empty() {
        nothing_found()
    } else {
        table("Changes", &["When", "Operator", "Change", "Details"], &rows)
    };
    query.page(&session, "/changes", &list, events.next().map(|event| event.revision))
}

/// `GET /changes/events`.
pub(super) async fn events(session: Session, Query(query): Query<ChangeQuery>) -> Result<Response, PageError> {
    session.require(Role::Admin)?;
    let filter = AuditFilter {
        until: query.until.map(Timestamp).map(audit::timestamp),
        ..query.filter()
    };
    let found = session.admin().audit_events(&filter).await;
    let rows = html! {
        @for event in found.events.iter().take(PAGE_SIZE as usize) {
            tr {
                td.muted { (format::ago(session.now(), event.at())) }
                td { (event.actor) }
                th scope="row" { (describe(event)) @if event.count > 0 { " (" (format::count_of(event.count, "time")) ")" } }
                td title=(event.reason) {
                    @match event.outcome.as_str() {
                        audit::OK => (pill(Tone::Ok, "Done")),
                        audit::DENIED => (pill(Tone::Warn, "Denied")),
                        audit::CANCELLED => (pill(Tone::Off, "Cancelled")),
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
        @if rows.0.is_empty() { (nothing_found()) } @else { (table("Events", &["When", "Operator", "Event", "Result", "From", "Node"], &rows)) }
    };
    // The next page must begin earlier, even if a whole page has the same millisecond.
    let latest = query.until.map_or(u64::MAX, |until| until.saturating_sub(1));
    Ok(query.page(
        &session,
        "/changes/events",
        &list,
        found
            .events
            .get(PAGE_SIZE as usize)
            .map(|event| event.at().0.min(latest)),
    ))
}

const fn required_role(object: &VersionedObject) -> Role {
    if matches!(object, VersionedObject::Settings) {
        Role::Admin
    } else {
        Role::Editor
    }
}

/// `GET /changes/{revision}`. A version can outlive the record of its change, and the other way round.
pub(super) async fn show(session: Session, Path(revision): Path<u64>) -> Result<Response, PageError> {
    let (admin, role) = (session.admin(), session.role());
    let event = admin
        .change_events(role)
        .find(|event| event.revision <= revision)
        .filter(|event| event.revision == revision);
    let object = admin.changed_object(revision);
    let title = match (&event, &object) {
        (Some(event), _) => format!("{} {}", event.actor, describe(event)),
        (None, Some(_)) => format!("Revision {revision}"),
        (None, None) => return Err(PageError::expired("This change is no longer kept.")),
    };
    let body = html! {
        @if let Some(event) = &event {
            dl.pairs {
                @for (name, value) in [
                    ("Time", &*format::date_time(event.at())), ("Authenticator", words::authenticator(&event.authenticator)),
                    ("Details", &event.detail), ("API key", &event.key_id), ("Address", &event.address), ("Interface", &event.interface),
                ] {
                    @if !value.is_empty() { dt { (name) } dd { (value) } }
                }
            }
        }
        @if let Some(object) = &object { (versions(&session, object, Some(revision))?) }
    };
    Ok(session.page(DashboardPage::new(Section::Changes, &title, body).breadcrumbs([("/changes", "Changes")])))
}

/// The differences of one version, and links to the others.
fn versions(session: &Session, object: &VersionedObject, shown: Option<u64>) -> Result<Markup, PageError> {
    let versions = session.admin().versions(session.role(), object, None)?;
    let differences = versions
        .iter()
        .find(|version| Some(version.revision) == shown)
        .map(|version| &version.differences[..]);
    let rows = html! {
        @for (index, version) in versions.iter().enumerate() {
            tr {
                th scope="row" {
                    a href={ "/changes/" (version.revision) } aria-current=[(Some(version.revision) == shown).then_some("page")] { "Revision " (version.revision) }
                }
                td.muted { (format::ago(session.now(), version.time.map(audit::millis).unwrap_or_default())) }
                td { (version.actor) }
                td.muted { @if !version.deleted { (field_names(&version.differences)) } }
                td {
                    @if version.deleted { "Deleted" } @else if index == 0 { "Current" } @else {
                        form method="post" action={ "/changes/" (shown.unwrap_or(version.revision)) "/restore/" (version.revision) } {
                            (Button::new("Restore this version").disabled(session.why_disabled(required_role(object))))
                        }
                    }
                }
            }
        }
    };
    Ok(html! {
        (difference_table(differences.unwrap_or_default()))
        section.stack {
            h2 { "Versions" }
            @if versions.first().is_some_and(|version| version.deleted) { p.muted { "A restore does not bring back deleted users." } }
            (table("Versions", &["Version", "When", "Operator", "Changed", "Actions"], &rows))
        }
    })
}

/// `POST /changes/{revision}/restore/{version}`: restores a version of the object of that change.
pub(super) async fn restore(
    session: Session,
    Path((change, version)): Path<(u64, u64)>,
) -> Result<Response, PageError> {
    let object = session
        .admin()
        .changed_object(change)
        .ok_or_else(PageError::no_such_page)?;
    session.require(required_role(&object))?;
    let restored = session
        .admin()
        .restore_version(&session.write_options(), object, version)
        .await?;
    Ok(Flash::new(format!("Revision {version} is restored.")).redirect(&format!("/changes/{}", restored.revision)))
}
