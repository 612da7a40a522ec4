//! Deletes a site, and shows what it has held.

use axum::extract::Path;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_client::pb::millis;
use portcullis_client::pb::v1::{DeleteSiteResponse, Site, SiteUser};
use portcullis_server::admin::{WholeCluster, op};
use portcullis_server::words;

use super::details::{find, page_below, site_url, warning_banners};
use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, FormErrors, Tone, banner, copyable, folded, format, link};
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// `GET /sites/named/{name}/delete`.
pub(crate) async fn confirm(session: Session, Path(name): Path<String>) -> Result<Response, PageError> {
    session.require(op::DeleteSite)?;
    let site = find(&session, &name).await?;
    Ok(question(&session, &site, &FormErrors::default()))
}

fn question(session: &Session, site: &Site, errors: &FormErrors) -> Response {
    let effect = html! {
        @if words::has_left_centre(site) {
            (words::SITE_KEEPS_COPY)
        } @else {
            "At its next contact, the site erases its copy with " (format::count_of(site.users(), "user")) ". "
            strong { "Its brokers then admit no client." }
        }
    };
    let body = html! {
        (errors.summary())
        (banner(Tone::Error, &effect, None))
        form.form method="post" action=(site_url(&site.name, "/delete")) {
            (session.password_confirmation(errors))
            div.foot { (Button::danger("Delete site").disabled(session.why_disabled(op::DeleteSite))) (link(&site_url(&site.name, ""), "Cancel")) }
        }
    };
    let title = format!("Delete {}?", site.name);
    session.page(page_below(site, &title, body).refused(!errors.is_empty()))
}

/// `POST /sites/named/{name}/delete`.
pub(crate) async fn delete(session: Session, Path(name): Path<String>, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::DeleteSite, WholeCluster)?;
    if let Err(errors) = session.confirm(input.text("password")).await {
        return Ok(question(&session, &find(&session, &name).await?, &errors));
    }
    let deleted = session.admin().sites.delete_site(&call, &name).await?;
    Ok(result(&session, deleted))
}

fn result(session: &Session, deleted: DeleteSiteResponse) -> Response {
    let site = deleted.site.unwrap_or_default();
    let effect = html! {
        @if words::has_left_centre(&site) {
            (words::SITE_KEEPS_COPY)
        } @else {
            "The site erases its copy at its next contact."
            @if let Some(at) = site.stops_at { " Without one, it stops at " (format::date_time(millis(at))) "." }
        }
    };
    let body = html! {
        section.stack {
            (banner(Tone::Info, &effect, None))
            p {
                "Its present and earlier scopes have " (format::count_of(site.users(), "user"))
                @if site.users() > deleted.users.len() as u64 { ", of which the first " (format::count(deleted.users.len() as u64)) " are listed" }
                @if !deleted.secrets_of.is_empty() { ", and the secrets of " (deleted.secrets_of.join(", ")) }
                ". If the site was stolen, replace these passwords and secrets."
            }
            (user_lists("users", &deleted.users))
            (warning_banners(&deleted.warnings))
            (user_lists("possible-users", &deleted.possible_users))
        }
        p { (link("/sites", "Done")) }
    };
    let title = format!("{} is deleted", site.name);
    session.page(DashboardPage::new(Section::Sites, &title, body).breadcrumbs([("/sites", "Sites")]))
}

/// One folded list for each authenticator and namespace. `id` tells the lists of a page apart.
fn user_lists(id: &str, all: &[SiteUser]) -> Markup {
    let mut held = Vec::new();
    for users in
        all.chunk_by(|one, other| (&one.authenticator, &one.namespace) == (&other.authenticator, &other.namespace))
    {
        let Some(first) = users.first() else { continue };
        let mut title = words::authenticator(&first.authenticator).to_owned();
        if !first.namespace.is_empty() {
            title += &format!(", namespace {}", first.namespace);
        }
        let names: Vec<_> = users.iter().map(|user| user.user_id.as_str()).collect();
        let list = copyable(&format!("{id}-{}", held.len()), &title, &names.join("\n"));
        held.push(folded(
            &title,
            &format::count_of(names.len() as u64, "user"),
            false,
            &list,
        ));
    }
    html! { @for list in held { (list) } }
}
