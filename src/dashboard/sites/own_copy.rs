//! What the dashboard of a site says about its copy: on a page of its own, and on each page while it has a problem.

use std::time::Duration;

use axum::response::Response;
use maud::{Markup, html};
use portcullis_client::pb::v1::finding::Severity;
use portcullis_client::pb::v1::{Finding, SiteCopy};
use portcullis_server::admin::copy_finding;
use portcullis_server::words;

use super::details::{max_offline, warning_banners};
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Tone, banner, format, link, with_code};
use crate::urls;
use crate::web::request::Session;

/// The banner on each page. It leaves out the age, because screen readers read a banner again whenever its text changes.
pub(crate) fn notice(finding: &Finding) -> Markup {
    let with_link = |tone, text: &str| banner(tone, &html! { (text) }, Some(link("/sites", "Sites")));
    match finding.severity() {
        Severity::Failure => with_link(Tone::Error, "This site admits no client of its centre."),
        Severity::Warning => with_link(Tone::Warn, "This site can lack changes of its centre."),
        _ => html! {},
    }
}

pub(super) fn page(session: &Session, copy: &SiteCopy) -> Response {
    let site = copy.site.clone().unwrap_or_default();
    let finding = copy_finding(copy);
    let tone = match finding.severity() {
        Severity::Failure => Tone::Error,
        Severity::Warning => Tone::Warn,
        _ => Tone::Ok,
    };
    let state = format!("{}. {}", words::capitalized(&finding.found), finding.advice);
    let age = copy.age.and_then(|age| Duration::try_from(age).ok());
    let body = html! {
        div.stack {
            (banner(tone, &with_code(&state), None))
            (warning_banners(&copy.warnings))
            dl.pairs {
                dt { "Centre" } dd { (copy.endpoints.join(", ")) }
                @if let Some(age) = age {
                    dt { "Chain" } dd { a href=(urls::chain(&site.chain)) { (site.chain) } }
                    dt { "Scope" } dd { (words::capitalized(&words::site_scope(&site))) }
                    dt { "Records" } dd { (format::count(copy.records)) }
                    dt { "Age of the copy" } dd { (format::rounded(age)) }
                    dt { "Longest time offline" } dd { (max_offline(&site)) }
                    dt { "Revision of the centre" } dd { (copy.centre_revision) }
                }
            }
        }
    };
    let title = format!("Site {}", site.name);
    let lead = html! { "This cluster keeps a copy of one chain, which only its centre can change. You can add bans and other chains here." };
    session.page(DashboardPage::new(Section::Sites, &title, body).lead(lead))
}
