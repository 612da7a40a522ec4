//! The page of one site at its centre.

use std::time::Duration;

use axum::extract::Path;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_client::pb::millis;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_client::pb::v1::site::State;
use portcullis_client::pb::v1::{Finding, Site};
use portcullis_model::fields::exact_duration;
use portcullis_server::admin::{WholeCluster, op};
use portcullis_server::words;

use super::machines::machine_table;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Tone, banner, format, link_unless, pill, with_code};
use crate::urls;
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// The name of a site has no character that a path must escape.
pub(super) fn site_url(name: &str, tail: &str) -> String {
    format!("/sites/named/{name}{tail}")
}

/// A page below that of a site.
pub(super) fn page_below<'a>(site: &Site, title: &'a str, body: Markup) -> DashboardPage<'a> {
    let url = site_url(&site.name, "");
    DashboardPage::new(Section::Sites, title, body).breadcrumbs([("/sites", "Sites"), (&url, &site.name)])
}

pub(super) fn state_pill(state: State) -> Markup {
    let tone = match state {
        State::Expired | State::Held | State::Failing => Tone::Error,
        State::Silent => Tone::Warn,
        State::New | State::Unspecified => Tone::Off,
        State::Copying => Tone::Info,
        State::UpToDate => Tone::Ok,
    };
    pill(tone, &words::capitalized(words::site_state(state)))
}

pub(super) fn max_offline(site: &Site) -> String {
    let limit = site.max_offline.and_then(|limit| Duration::try_from(limit).ok());
    limit.map(exact_duration).unwrap_or_default()
}

pub(super) fn warning_banners(warnings: &[String]) -> Markup {
    html! { @for warning in warnings { (banner(Tone::Warn, &with_code(&words::sentence(warning)), None)) } }
}

pub(super) async fn find(session: &Session, name: &str) -> Result<Site, PageError> {
    let call = session.call(op::ListSites, WholeCluster)?;
    Ok(session.admin().sites.get_site(&call, name).await?)
}

/// `GET /sites/named/{name}`.
pub(crate) async fn page(session: Session, Path(name): Path<String>) -> Result<Response, PageError> {
    let site = find(&session, &name).await?;
    let why_disabled = session.why_disabled(op::ManageSites);
    let actions = html! {
        @if site.state() == State::Held { (link_unless(&urls::with("/sites/restore", &[("site", &name)]), "Accept the restore…", why_disabled)) }
        (link_unless(&site_url(&name, "/edit"), "Edit", why_disabled))
        (link_unless(&site_url(&name, "/token"), "New token…", why_disabled))
        (link_unless(&site_url(&name, "/delete"), "Delete…", session.why_disabled(op::DeleteSite)))
    };
    let lead = html! { (state_pill(site.state())) " " span { (words::site_state_meaning(site.state())) } };
    let body = html! {
        div.stack {
            @for finding in &site.findings { (finding_banner(finding)) }
            (warning_banners(&site.warnings))
            (facts(&session, &site))
            (machine_table(&session, &site))
        }
    };
    let page = DashboardPage::new(Section::Sites, &name, body).breadcrumbs([("/sites", "Sites")]);
    Ok(session.page(page.lead(lead).actions(actions)))
}

fn finding_banner(finding: &Finding) -> Markup {
    let tone = if finding.severity() == Severity::Failure {
        Tone::Error
    } else {
        Tone::Warn
    };
    let text = format!("{}. {}", finding.found, finding.advice);
    banner(
        tone,
        &html! { strong { (finding.about) ": " } (with_code(&text)) },
        None,
    )
}

fn facts(session: &Session, site: &Site) -> Markup {
    let now = session.now();
    let is_behind = site.state() != State::UpToDate;
    html! {
        dl.pairs {
            @if !site.problem.is_empty() { dt { "Problem" } dd { (words::capitalized(&site.problem)) } }
            dt { "Chain" } dd { a href=(urls::chain(&site.chain)) { (site.chain) } }
            dt { "Scope" } dd { (words::capitalized(&words::site_scope(site))) }
            dt { "Users" } dd { (format::count(site.users())) }
            dt { "Secrets of" } dd { @if site.secrets_of.is_empty() { "No authenticator" } @else { (site.secrets_of.join(", ")) } }
            dt { "Longest time offline" } dd { (max_offline(site)) }
            @if let Some(at) = site.last_contact {
                dt { "Last contact" } dd { (format::ago(now, millis(at))) " from " (site.address) }
                dt { "Release" } dd { (site.release) }
            }
            @if is_behind {
                @if let Some(at) = site.up_to_date_at { dt { "Behind since" } dd { (format::moment(now, millis(at))) } }
                @if let Some(at) = site.stops_at { dt { "Stops deciding" } dd { (format::moment(now, millis(at))) } }
            }
        }
    }
}
