//! Lists the sites of a centre. Those that need attention come first.

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_client::pb::millis;
use portcullis_client::pb::v1::site::State;
use portcullis_client::pb::v1::{ListSitesResponse, Site};
use portcullis_server::admin::{SiteFilter, WholeCluster, op};
use portcullis_server::words;

use super::details::{site_url, state_pill};
use super::own_copy;
use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, Tone, banner, empty_state, format, link, link_unless, primary_link, table, text};
use crate::urls;
use crate::web::page_error::PageError;
use crate::web::request::Session;

const PAGE_SIZE: i32 = 50;

/// `GET /sites`. At a site, it shows the copy.
pub(crate) async fn page(session: Session, Query(query): Query<FormData>) -> Result<Response, PageError> {
    if let Ok(copy) = session
        .admin()
        .own_copy
        .get_copy(&session.call(op::GetCopy, WholeCluster)?)
    {
        return Ok(own_copy::page(&session, &copy));
    }
    let filter = SiteFilter {
        contains: query.text("contains").trim().to_owned(),
        page_size: PAGE_SIZE,
        page_token: query.text("after").to_owned(),
    };
    let call = session.call(op::ListSites, WholeCluster)?;
    let found = session.admin().sites.list_sites(&call, &filter).await?;
    let add = primary_link("/sites/new", "Add site", session.why_disabled(op::ManageSites));
    if found.counts.is_empty() {
        let why = "A site is a Portcullis beside a broker at the edge. It keeps a copy of its own devices, and decides while its network link is down.";
        let body = empty_state("No sites yet", why, &add);
        return Ok(session.page(DashboardPage::new(Section::Sites, "Sites", body)));
    }

    let body = list(&session, &found, &filter.contains);
    let lead = html! { (words::sites_by_state(&found.counts)) };
    Ok(session.page(
        DashboardPage::new(Section::Sites, "Sites", body)
            .lead(lead)
            .actions(add),
    ))
}

fn list(session: &Session, found: &ListSitesResponse, contains: &str) -> Markup {
    let rows = html! { @for site in &found.sites { (row(session, site)) } };
    let next = urls::with("/sites", &[("contains", contains), ("after", &found.next_page_token)]);
    let accept = link_unless(
        "/sites/restore",
        "Accept the restore…",
        session.why_disabled(op::ManageSites),
    );
    html! {
        div.stack {
            @if found.counts.contains_key(State::Held.as_str_name()) {
                (banner(Tone::Warn, &html! { "This cluster was restored from a backup, so sites keep their copies." }, Some(accept)))
            }
            form.filters role="search" action="/sites" {
                (text(Field::new("contains", "Name").value(contains)))
                (Button::new("Filter"))
            }
            @if found.sites.is_empty() {
                (empty_state("No sites found", "Change or clear the filter.", &html! {}))
            } @else {
                (table("Sites", &["Name", "State", "Scope", "Last contact", "Stops deciding"], &rows))
            }
            @if !found.next_page_token.is_empty() { p { (link(&next, "Next")) } }
        }
    }
}

fn row(session: &Session, site: &Site) -> Markup {
    let now = session.now();
    let is_behind = site.state() <= State::Failing;
    let stops_at = if is_behind { site.stops_at } else { None };
    html! {
        tr {
            th scope="row" { a href=(site_url(&site.name, "")) { (site.name) } }
            td { (state_pill(site.state())) " " span.muted { (words::site_findings(site)) } }
            td { (words::capitalized(&words::site_scope(site))) }
            td.muted data-label="Last contact" { @if let Some(at) = site.last_contact { (format::ago(now, millis(at))) } @else { "Never" } }
            td data-label=[stops_at.map(|_| "Stops deciding")] { @if let Some(at) = stops_at { (format::moment(now, millis(at))) } }
        }
    }
}
