//! The page *Changes*: who changed what, one change with its differences, and all audit events.

use axum::extract::{Path, Query};
use axum::response::Response;
use maud::{Markup, html};
use portcullis_client::pb::v1::ChainPart;
use portcullis_model::auth::{AuthenticatorKey, Timestamp, default_id};
use portcullis_server::admin::{Call, ClusterView, Policy, WholeCluster, op};
use portcullis_server::audit::{AuditEvent, AuditFilter, AuditOutcome, Difference};
use portcullis_server::words::changes::{describe, details, field_names, object_name, object_title};
use portcullis_server::{audit, words};
use portcullis_store::VersionedObject;
use serde::Deserialize;

use crate::authenticators::details::Tab;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::time_range::{TimeLimits, TimeRange};
use crate::ui::{
    Button, Field, FormErrors, Tone, banner, empty_state, format, link, node_name, pill, select, table, text,
};
use crate::urls;
use crate::urls::KeyInUrl;
use crate::web::flash::Flash;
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

pub(crate) fn difference_table(differences: &[Difference]) -> Markup {
    let rows = html! {
        @for Difference { field, before, after } in differences {
            tr { th scope="row" { (words::field(field)) } td.muted { code { (before) } } td { code { (after) } } }
        }
    };
    html! { @if !differences.is_empty() { (table("Differences", &["Setting", "Before", "After"], &rows)) } }
}

/// `GET /authenticators/{id}/changes`.
pub(crate) async fn of_authenticator(session: Session, KeyInUrl(key): KeyInUrl) -> Result<Response, PageError> {
    let authenticator = session.authenticator(&key)?;
    let body = versions(&session, &VersionedObject::Authenticator(key), None)?;
    Ok(session.page(authenticator.page(&session, Tab::Changes, authenticator.name(), &body)))
}

/// `GET /changes`.
pub(crate) async fn list(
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

/// Chooses one of the objects of a change. `apply` changes several at once.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct PartQuery {
    /// Empty: the first object.
    part: String,
}

impl PartQuery {
    fn choose<'a>(&self, objects: &'a [VersionedObject]) -> Option<&'a VersionedObject> {
        objects
            .iter()
            .find(|object| self.part.is_empty() || self.part == part_name(object))
    }
}

fn part_name(object: &VersionedObject) -> String {
    match object {
        VersionedObject::Authenticator(key) => format!("authenticator/{}/{}", key.chain, key.id),
        VersionedObject::Order(chain) => format!("order/{chain}"),
        VersionedObject::Rules(chain) => format!("rules/{chain}"),
        VersionedObject::Settings => "settings".to_owned(),
    }
}

fn part_url(path: &str, object: &VersionedObject) -> String {
    urls::with(path, &[("part", &part_name(object))])
}

fn restoring(object: &VersionedObject) -> Policy {
    match object {
        VersionedObject::Settings => op::UpdateSettings.into(),
        _ => op::RestoreVersion.into(),
    }
}

/// `GET /changes/{revision}`. A version can outlive the record of its change, and the other way round.
pub(crate) async fn show(
    session: Session,
    Path(revision): Path<u64>,
    Query(query): Query<PartQuery>,
) -> Result<Response, PageError> {
    let admin = session.admin();
    let event = admin
        .change_events()
        .find(|event| event.revision <= revision)
        .filter(|event| event.revision == revision);
    let objects = admin.changed_objects(revision);
    let object = query.choose(&objects);
    let is_apply = event.as_ref().is_some_and(|event| !event.objects.is_empty());
    let title = match (&event, &object) {
        (Some(event), _) => format!("{} {}", event.actor, describe(admin, event)),
        (None, Some(_)) => format!("Revision {revision}"),
        (None, None) => return Err(PageError::expired("This change is no longer kept.")),
    };
    let body = html! {
        @if let Some(event) = &event {
            @let detail = if is_apply { details(admin, event) } else { event.detail.clone() };
            dl.pairs {
                @for (name, value) in [
                    ("Time", &*format::date_time(event.at())), ("Authenticator", words::authenticator(&event.authenticator)),
                    ("Details", &detail), ("API key", &event.key_id), ("Address", &event.address), ("Interface", &event.interface),
                ] {
                    @if !value.is_empty() { dt { (name) } dd { (value) } }
                }
            }
        }
        @if is_apply && !objects.is_empty() {
            nav.tabs aria-label="Changed objects" {
                @for part in &objects {
                    a href=(part_url(&format!("/changes/{revision}"), part)) aria-current=[(Some(part) == object).then_some("page")] { (object_title(part)) }
                }
            }
        }
        @if let Some(object) = object { (versions(&session, object, Some(revision))?) }
    };
    Ok(session.page(DashboardPage::new(Section::Changes, &title, body).breadcrumbs([("/changes", "Changes")])))
}

/// The differences of one version, and links to the others.
fn versions(session: &Session, object: &VersionedObject, shown: Option<u64>) -> Result<Markup, PageError> {
    let versions = session.admin().versions(object, None)?;
    let differences = versions
        .iter()
        .find(|version| Some(version.revision) == shown)
        .map(|version| &version.differences[..]);
    let rows = html! {
        @for (index, version) in versions.iter().enumerate() {
            tr {
                th scope="row" {
                    a href=(part_url(&format!("/changes/{}", version.revision), object)) aria-current=[(Some(version.revision) == shown).then_some("page")] { "Revision " (version.revision) }
                }
                td.muted { (format::ago(session.now(), version.time.map(audit::millis).unwrap_or_default())) }
                td { (version.actor) }
                td.muted { @if !version.deleted { (field_names(&version.differences)) } }
                td {
                    @if version.deleted { "Deleted" } @else if index == 0 { "Current" } @else {
                        @let path = format!("/changes/{}/restore/{}", shown.unwrap_or(version.revision), version.revision);
                        form method="post" action=(part_url(&path, object)) {
                            (Button::new("Restore this version").disabled(session.why_disabled(restoring(object))))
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
pub(crate) async fn restore(
    session: Session,
    Path((change, version)): Path<(u64, u64)>,
    Query(query): Query<PartQuery>,
) -> Result<Response, PageError> {
    let objects = session.admin().changed_objects(change);
    let object = query.choose(&objects).cloned().ok_or_else(PageError::no_such_page)?;
    let of_chain = |chain| AuthenticatorKey {
        chain,
        id: String::new(),
    };
    let in_chain = match object {
        VersionedObject::Authenticator(key) => Some((key, ChainPart::Authenticator)),
        VersionedObject::Order(chain) => Some((of_chain(chain), ChainPart::Order)),
        VersionedObject::Rules(chain) => Some((of_chain(chain), ChainPart::Rules)),
        VersionedObject::Settings => None,
    };
    let restored = if let Some((key, part)) = in_chain {
        let call = session.call(op::RestoreVersion, key)?;
        session.admin().restore_version(&call, part, version).await?
    } else {
        let call = session.call(op::UpdateSettings, WholeCluster)?;
        session.admin().restore_settings(&call, version).await?
    };
    Ok(Flash::new(format!("Revision {version} is restored.")).redirect(&format!("/changes/{}", restored.revision)))
}
