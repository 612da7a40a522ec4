//! The form that creates or changes a site.

use axum::extract::Path;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_client::pb::v1::Site;
use portcullis_model::auth::GLOBAL_CHAIN;
use portcullis_model::fields::{exact_duration, parse_duration};
use portcullis_server::admin::{AdminError, Call, DEFAULT_MAX_OFFLINE, SitePatch, WholeCluster, op};

use super::details::{find, max_offline, page_below, site_url};
use super::token::token_page;
use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, hidden, link, select, text, textarea};
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// The fields that both forms have.
fn term_fields(session: &Session, form: &FormData, errors: &FormErrors) -> Markup {
    let field = |name, label, help| Field::new(name, label).value(form.text(name)).help(help).errors(errors);
    let mut chains = session.admin().chains();
    // A site can have a chain that has lost its authenticators.
    if let Some(own) = form
        .filled("chain")
        .filter(|own| chains.iter().all(|chain| chain != own))
    {
        chains.push(own.to_owned());
    }
    let chains: Vec<_> = chains.iter().map(|chain| (chain.as_str(), chain.as_str())).collect();
    html! {
        (select(field("chain", "Chain", "The site gets its authenticators and rules."), &chains))
        (textarea(field("groups", "Groups", "One on each line. The site gets only their members. With none, it gets all users.")))
        (text(field("namespace", "Namespace", "The site gets only this tenant, and limits its brokers to it.").placeholder("Any")))
        (textarea(field("secrets_of", "Secrets of", "The ids of authenticators, one on each line. Any other that has a secret fails at the site.")))
        (text(field("max_offline", "Longest time offline", "After this time the site decides no login. Until then it can miss a ban.").required()))
        (session.password_confirmation(errors))
    }
}

fn typed_site(name: &str, form: &FormData) -> Result<Site, AdminError> {
    let lines = |field| {
        let filled = form.text(field).lines().map(str::trim).filter(|line| !line.is_empty());
        filled.map(str::to_owned).collect()
    };
    let limit = parse_duration(form.text("max_offline").trim());
    let limit = limit.map_err(|why| AdminError::invalid("max_offline", why))?;
    Ok(Site {
        name: name.to_owned(),
        chain: form.text("chain").to_owned(),
        namespace: form.text("namespace").trim().to_owned(),
        groups: lines("groups"),
        secrets_of: lines("secrets_of"),
        max_offline: Some(limit.into()),
        ..Site::default()
    })
}

/// `GET /sites/new`.
pub(crate) async fn new_form(session: Session) -> Result<Response, PageError> {
    session.require(op::ManageSites)?;
    let limit = exact_duration(DEFAULT_MAX_OFFLINE);
    let form = FormData::new(&[("chain", GLOBAL_CHAIN), ("max_offline", &limit)]);
    Ok(new_page(&session, &form, &FormErrors::default()))
}

fn new_page(session: &Session, form: &FormData, errors: &FormErrors) -> Response {
    let body = html! {
        (errors.summary())
        form.form method="post" action="/sites/new" {
            (text(Field::new("name", "Name").value(form.text("name")).required().help("Such as `plant-7`.").errors(errors)))
            (term_fields(session, form, errors))
            div.foot { (Button::primary("Add site").disabled(session.why_disabled(op::ManageSites))) (link("/sites", "Cancel")) }
        }
    };
    let page = DashboardPage::new(Section::Sites, "Add a site", body).breadcrumbs([("/sites", "Sites")]);
    session.page(page.refused(!errors.is_empty()))
}

/// `POST /sites/new`. Only this response shows the token.
pub(crate) async fn create(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::ManageSites, WholeCluster)?;
    if let Err(errors) = session.confirm(input.text("password")).await {
        return Ok(new_page(&session, &input, &errors));
    }
    let created = match typed_site(input.text("name").trim(), &input) {
        Ok(site) => session.admin().sites.create_site(&call, &site).await,
        Err(error) => Err(error),
    };
    Ok(match created {
        Ok(created) => token_page(&session, created),
        Err(error) => new_page(&session, &input, &FormErrors::from(&error)),
    })
}

/// `GET /sites/named/{name}/edit`.
pub(crate) async fn edit_form(session: Session, Path(name): Path<String>) -> Result<Response, PageError> {
    session.require(op::ManageSites)?;
    let site = find(&session, &name).await?;
    let form = FormData::new(&[
        ("chain", &site.chain),
        ("groups", &site.groups.join("\n")),
        ("namespace", &site.namespace),
        ("secrets_of", &site.secrets_of.join("\n")),
        ("max_offline", &max_offline(&site)),
        ("revision", &site.revision.to_string()),
    ]);
    Ok(edit_page(&session, &site, &form, &FormErrors::default()))
}

fn edit_page(session: &Session, site: &Site, form: &FormData, errors: &FormErrors) -> Response {
    let body = html! {
        (errors.summary())
        form.form method="post" action=(site_url(&site.name, "/edit")) {
            (hidden("revision", form.text("revision")))
            (term_fields(session, form, errors))
            div.foot { (Button::primary("Save").disabled(session.why_disabled(op::ManageSites))) (link(&site_url(&site.name, ""), "Cancel")) }
        }
    };
    let title = format!("Edit {}", site.name);
    session.page(page_below(site, &title, body).refused(!errors.is_empty()))
}

/// `POST /sites/named/{name}/edit`.
pub(crate) async fn update(session: Session, Path(name): Path<String>, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::ManageSites, WholeCluster)?;
    let call = call.if_revision(input.number("revision"));
    let site = find(&session, &name).await?;
    if let Err(errors) = session.confirm(input.text("password")).await {
        return Ok(edit_page(&session, &site, &input, &errors));
    }
    Ok(match save(&session, &call, &name, &input).await {
        Ok(_) => Flash::new("Saved. The site takes the change at its next contact.").redirect(&site_url(&name, "")),
        Err(error) => edit_page(&session, &site, &input, &FormErrors::from(&error)),
    })
}

async fn save(
    session: &Session,
    call: &Call<op::ManageSites>,
    name: &str,
    form: &FormData,
) -> Result<Site, AdminError> {
    let typed = typed_site(name, form)?;
    let patch = SitePatch {
        chain: Some(typed.chain),
        namespace: Some(typed.namespace),
        groups: Some(typed.groups),
        secrets_of: Some(typed.secrets_of),
        max_offline: typed.max_offline.and_then(|limit| limit.try_into().ok()),
    };
    session.admin().sites.update_site(call, name, patch).await
}
