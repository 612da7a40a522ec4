//! One change with its differences, and the versions of an object.

use axum::extract::{Path, Query};
use axum::response::Response;
use maud::{Markup, html};
use portcullis_client::pb::v1::{ChainPart, RestoreResponse};
use portcullis_model::auth::UserOwner;
use portcullis_server::admin::{Consequence, Policy, WholeCluster, op};
use portcullis_server::audit::Difference;
use portcullis_server::words::changes::{
    describe, field_names, object_name, object_title, stored_detail, value_changes,
};
use portcullis_server::{audit, words};
use portcullis_store::VersionedObject;
use serde::Deserialize;

use crate::authenticators::details::Tab;
use crate::form::FormData;
use crate::logins::history::whole_chain;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Tone, banner, format, hidden, link, table};
use crate::urls;
use crate::urls::AuthenticatorInUrl;
use crate::web::flash::{Flash, plain_warning};
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(crate) fn difference_table(differences: &[Difference]) -> Markup {
    let rows = html! {
        @for value in value_changes(differences) {
            tr {
                th scope="row" { (value.label()) }
                @if let Some(remark) = value.remark() { td {} td { (remark) } } @else {
                    td.muted { code { (value.shown(&value.before)) } }
                    td { code { (value.shown(&value.after)) } }
                }
            }
        }
    };
    html! { @if !differences.is_empty() { (table("Differences", &["Setting", "Before", "After"], &rows)) } }
}

/// `GET /authenticators/{id}/changes`.
pub(crate) async fn of_authenticator(
    session: Session,
    AuthenticatorInUrl(key): AuthenticatorInUrl,
) -> Result<Response, PageError> {
    let authenticator = session.authenticator(&key)?;
    let body = versions(&session, &VersionedObject::Authenticator(key), None)?;
    Ok(session.page(authenticator.page(&session, Tab::Changes, authenticator.name(), &body)))
}

/// Chooses one of the objects of a change. `apply` changes several at once.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct PartQuery {
    /// An empty name chooses the first object.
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
        VersionedObject::SignIn => "sign-in".to_owned(),
    }
}

fn part_url(path: &str, object: &VersionedObject) -> String {
    urls::with(path, &[("part", &part_name(object))])
}

fn restore_operation(object: &VersionedObject) -> Policy {
    match object {
        VersionedObject::Settings => op::UpdateSettings.into(),
        VersionedObject::SignIn => op::UpdateSignIn.into(),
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
    let title = match &event {
        Some(event) => format!("{} {}", event.actor, describe(admin, event)),
        None if object.is_some() => format!("Revision {revision}"),
        None => return Err(PageError::expired("This change is no longer kept.")),
    };
    let body = html! {
        @if let Some(event) = &event {
            @let detail = stored_detail(event, &object_name(admin, event));
            @let owner = UserOwner::from_stored(&event.chain, &event.authenticator);
            dl.pairs {
                @for (name, value) in [
                    ("Time", &*format::date_time(event.at())), ("Authenticator", words::authenticator(owner.authenticator_id())),
                    ("Details", &detail), ("API key", &event.key_id), ("Address", &event.address), ("Interface", &event.interface),
                ] {
                    @if !value.is_empty() { dt { (name) } dd { (value) } }
                }
            }
            (difference_table(&event.differences))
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
                            (Button::new("Restore this version").disabled(session.why_disabled(restore_operation(object))))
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
    input: FormData,
) -> Result<Response, PageError> {
    let objects = session.admin().changed_objects(change);
    let object = query.choose(&objects).cloned().ok_or_else(PageError::no_such_page)?;
    session.require(restore_operation(&object))?;
    let url = part_url(&format!("/changes/{change}/restore/{version}"), &object);
    let question = |consequences: &[Consequence]| {
        if input.has("sure") || consequences.is_empty() {
            return None;
        }
        let body = html! {
            @for consequence in consequences { (banner(Tone::Warn, &html! { (plain_warning(&consequence.to_string())) }, None)) }
            form.actions method="post" action=(url) {
                (hidden("sure", "true")) (Button::danger("Restore this version")) (link(&format!("/changes/{change}"), "Cancel"))
            }
        };
        let title = format!("Restore revision {version}?");
        Some(session.page(DashboardPage::new(Section::Changes, &title, body).breadcrumbs([("/changes", "Changes")])))
    };
    let (key, part) = match object {
        VersionedObject::Authenticator(key) => (key, ChainPart::Authenticator),
        VersionedObject::Order(chain) => (whole_chain(&chain), ChainPart::Order),
        VersionedObject::Rules(chain) => (whole_chain(&chain), ChainPart::Rules),
        VersionedObject::Settings => {
            let call = session.call(op::UpdateSettings, WholeCluster)?;
            if let Some(page) = question(&session.admin().previews.preview_old_settings(&call, version)?) {
                return Ok(page);
            }
            let restored = session.admin().versions.restore_settings(&call, version).await?;
            return Ok(show_restored(version, &restored));
        }
        VersionedObject::SignIn => {
            let call = session.call(op::UpdateSignIn, WholeCluster)?;
            let restored = session.admin().versions.restore_sign_in(&call, version).await?;
            return Ok(show_restored(version, &restored));
        }
    };
    let call = session.call(op::RestoreVersion, key)?;
    if let Some(page) = question(&session.admin().previews.preview_restore(&call, part, version)?) {
        return Ok(page);
    }
    let restored = session.admin().versions.restore_version(&call, part, version).await?;
    Ok(show_restored(version, &restored))
}

/// Redirects to the change that has restored a version.
fn show_restored(version: u64, restored: &RestoreResponse) -> Response {
    let flash = Flash::new(format!("Revision {version} is restored.")).with_warnings(&restored.warnings);
    flash.redirect(&format!("/changes/{}", restored.revision))
}
