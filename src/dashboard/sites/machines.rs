//! The machines of a site, and the question before one is forgotten.

use axum::extract::{Path, Query};
use axum::response::Response;
use maud::{Markup, html};
use portcullis_client::pb::millis;
use portcullis_client::pb::v1::Site;
use portcullis_server::admin::{WholeCluster, op};
use portcullis_server::words;

use super::details::{find, page_below, site_url};
use crate::form::FormData;
use crate::ui::{Button, FormErrors, Tone, banner, format, hidden, link, link_unless, table};
use crate::urls;
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// A site whose only machine calls needs no table.
pub(super) fn machine_table(session: &Session, site: &Site) -> Markup {
    if site.machines.len() < 2 && site.machines.iter().all(|machine| machine.is_calling) {
        return html! {};
    }
    let rows = html! {
        @for machine in &site.machines {
            tr {
                th scope="row" { code { (machine.id) } }
                td { (words::capitalized(words::machine_state(machine))) }
                td { (machine.address) }
                td.muted data-label="Last contact" { @if let Some(at) = machine.last_contact { (format::ago(session.now(), millis(at))) } }
                td {
                    @if !machine.is_calling {
                        @let url = urls::with(&site_url(&site.name, "/forget"), &[("machine", &machine.id)]);
                        (link_unless(&url, "Forget…", session.why_disabled(op::ManageSites)))
                    }
                }
            }
        }
    };
    table(
        "Machines",
        &["Machine", "State", "Address", "Last contact", "Action"],
        &rows,
    )
}

/// `GET /sites/named/{name}/forget`. The query names the machine.
pub(crate) async fn confirm(
    session: Session,
    Path(name): Path<String>,
    Query(query): Query<FormData>,
) -> Result<Response, PageError> {
    session.require(op::ManageSites)?;
    let site = find(&session, &name).await?;
    Ok(question(&session, &site, query.text("machine"), &FormErrors::default()))
}

fn question(session: &Session, site: &Site, machine: &str, errors: &FormErrors) -> Response {
    let body = html! {
        (errors.summary())
        (banner(Tone::Warn, &html! { (words::FORGOTTEN_MACHINE) }, None))
        form.form method="post" action=(site_url(&site.name, "/forget")) {
            (hidden("machine", machine))
            (session.password_confirmation(errors))
            div.foot {
                (Button::danger("Forget machine").disabled(session.why_disabled(op::ManageSites)))
                (link(&site_url(&site.name, ""), "Cancel"))
            }
        }
    };
    let title = format!("Forget the machine {machine}?");
    session.page(page_below(site, &title, body).refused(!errors.is_empty()))
}

/// `POST /sites/named/{name}/forget`.
pub(crate) async fn forget(session: Session, Path(name): Path<String>, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::ManageSites, WholeCluster)?;
    let machine = input.text("machine");
    if let Err(errors) = session.confirm(input.text("password")).await {
        return Ok(question(&session, &find(&session, &name).await?, machine, &errors));
    }
    session.admin().sites.forget_machine(&call, &name, machine).await?;
    Ok(Flash::new(format!("Receipts no longer count the machine {machine}.")).redirect(&site_url(&name, "")))
}
