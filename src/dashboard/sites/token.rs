//! Shows the token of a site once, and replaces it.

use axum::extract::Path;
use axum::response::Response;
use maud::html;
use portcullis_client::pb::v1::{Site, SiteWithToken};
use portcullis_model::fields::parse_duration;
use portcullis_server::admin::{AdminError, WholeCluster, op};

use super::details::{find, page_below, site_url, warning_banners};
use crate::form::FormData;
use crate::operators::api_keys::OVERLAPS;
use crate::ui::{Button, Field, FormErrors, Tone, banner, copyable, link, select};
use crate::web::page_error::PageError;
use crate::web::request::Session;

const FOLLOW: &str = "portcullis site follow https://CENTRE:7600 --token-file token";

pub(super) fn token_page(session: &Session, response: SiteWithToken) -> Response {
    let site = response.site.unwrap_or_default();
    let body = html! {
        section.stack {
            (banner(Tone::Ok, &html! { strong { "This token is shown once." } " Copy it now." }, None))
            (copyable("token", "token", &response.token))
            p { "Save it at the site in a file " code { "token" } ". Then run this there, with the address of this cluster's API:" }
            (copyable("follow", "command", FOLLOW))
            (warning_banners(&site.warnings))
        }
        p { (link(&site_url(&site.name, ""), "Done")) }
    };
    session.page(page_below(&site, &format!("Token of {}", site.name), body))
}

/// `GET /sites/named/{name}/token`.
pub(crate) async fn form(session: Session, Path(name): Path<String>) -> Result<Response, PageError> {
    session.require(op::ManageSites)?;
    let site = find(&session, &name).await?;
    Ok(form_page(&session, &site, "1d", &FormErrors::default()))
}

fn form_page(session: &Session, site: &Site, overlap: &str, errors: &FormErrors) -> Response {
    let help = "Time to bring the new token to the site. Without a valid one, it gets no more changes.";
    let body = html! {
        (errors.summary())
        form.form method="post" action=(site_url(&site.name, "/token")) {
            (select(Field::new("overlap", "Old token works").value(overlap).help(help).errors(errors), &OVERLAPS))
            (session.password_confirmation(errors))
            div.foot { (Button::primary("Replace token").disabled(session.why_disabled(op::ManageSites))) (link(&site_url(&site.name, ""), "Cancel")) }
        }
    };
    let title = format!("New token for {}", site.name);
    session.page(page_below(site, &title, body).refused(!errors.is_empty()))
}

/// `POST /sites/named/{name}/token`. Only this response shows the new token.
pub(crate) async fn rotate(session: Session, Path(name): Path<String>, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::ManageSites, WholeCluster)?;
    let site = find(&session, &name).await?;
    let overlap = input.text("overlap");
    if let Err(errors) = session.confirm(input.text("password")).await {
        return Ok(form_page(&session, &site, overlap, &errors));
    }
    let rotated = match parse_duration(overlap) {
        Ok(overlap) => session.admin().sites.rotate_site(&call, &name, overlap).await,
        Err(why) => Err(AdminError::invalid("overlap", why)),
    };
    Ok(match rotated {
        Ok(rotated) => token_page(&session, rotated),
        Err(error) => form_page(&session, &site, overlap, &FormErrors::from(&error)),
    })
}
