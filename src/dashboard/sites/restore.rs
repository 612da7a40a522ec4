//! Lets sites take the state of a centre that was restored from a backup.

use axum::extract::Query;
use axum::response::Response;
use maud::html;
use portcullis_server::admin::{WholeCluster, op};

use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, FormErrors, Tone, banner, hidden, link};
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// `GET /sites/restore`. The query can name one site.
pub(crate) async fn confirm(session: Session, Query(query): Query<FormData>) -> Result<Response, PageError> {
    session.require(op::ManageSites)?;
    Ok(question(&session, query.filled("site"), &FormErrors::default()))
}

fn who(site: Option<&str>) -> String {
    site.map_or("Each site".to_owned(), |name| format!("The site {name}"))
}

fn question(session: &Session, site: Option<&str>, errors: &FormErrors) -> Response {
    let effect = html! {
        (who(site)) " will lose the bans, deletions and new passwords that this cluster has lost in its restore. "
        strong { "Repeat those changes first." }
    };
    let body = html! {
        (errors.summary())
        (banner(Tone::Warn, &effect, None))
        form.form method="post" action="/sites/restore" {
            @if let Some(name) = site { (hidden("site", name)) }
            (session.password_confirmation(errors))
            div.foot { (Button::danger("Accept the restore").disabled(session.why_disabled(op::ManageSites))) (link("/sites", "Cancel")) }
        }
    };
    let page = DashboardPage::new(Section::Sites, "Accept the restore?", body).breadcrumbs([("/sites", "Sites")]);
    session.page(page.refused(!errors.is_empty()))
}

/// `POST /sites/restore`.
pub(crate) async fn accept(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::ManageSites, WholeCluster)?;
    let site = input.filled("site");
    if let Err(errors) = session.confirm(input.text("password")).await {
        return Ok(question(&session, site, &errors));
    }
    session
        .admin()
        .sites
        .accept_restore(&call, site.map(str::to_owned))
        .await?;
    let text = format!("{} takes the state of this cluster at its next contact.", who(site));
    Ok(Flash::new(text).redirect("/sites"))
}
