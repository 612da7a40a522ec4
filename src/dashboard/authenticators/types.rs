//! The steps before the form of a new authenticator: naming a new chain, and choosing the type.

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_backends::BackendInfo;
use portcullis_model::auth::{GLOBAL_CHAIN, RULES_MECHANISM};
use portcullis_server::admin::{ClusterView, op};
use portcullis_server::words;
use serde_json::Value;

use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, backend_icon, icon, link, text};
use crate::urls;
use crate::urls::ChainQuery;
use crate::web::flash::redirect;
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(crate) const NEW_CHAIN: &str = "/chains/new";

/// Whether the chain has an authenticator of this type.
pub(crate) fn is_in_use(admin: &ClusterView, chain: &str, kind: &BackendInfo) -> bool {
    let mut steps = admin.authenticators_and_sources(chain).into_iter();
    steps.any(|step| step.record.mechanism == kind.mechanism && step.record.backend == kind.backend)
}

/// Names the chain of a new authenticator, unless it is `global`.
pub(crate) fn chain_lead(admin: &ClusterView, chain: &str) -> Markup {
    html! {
        @if !admin.chains().iter().any(|name| name == chain) {
            span { "The first authenticator creates the chain " strong { (chain) } ", which then replaces global for that listener." }
        } @else if chain != GLOBAL_CHAIN {
            span { "In the chain " strong { (chain) } "." }
        }
    }
}

pub(crate) fn summary(kind: &BackendInfo) -> &str {
    kind.schema.get("x-summary").and_then(Value::as_str).unwrap_or_default()
}

/// `GET /authenticators/new`.
pub(crate) async fn page(session: Session, Query(query): Query<ChainQuery>) -> Result<Response, PageError> {
    types_page(&session, query.name(), "Add authenticator", |mechanism| {
        mechanism != RULES_MECHANISM
    })
}

/// `GET /authenticators/new/rules`.
pub(crate) async fn sources_page(session: Session, Query(query): Query<ChainQuery>) -> Result<Response, PageError> {
    types_page(&session, query.name(), "Add source", |mechanism| {
        mechanism == RULES_MECHANISM
    })
}

/// The address and the title of the page that offers this type.
pub(crate) fn page_of(chain: &str, kind: &BackendInfo) -> (String, &'static str) {
    if kind.mechanism == RULES_MECHANISM {
        (urls::new_source(chain), "Add source")
    } else {
        (urls::new_authenticator(chain, ""), "Add authenticator")
    }
}

fn types_page(
    session: &Session,
    chain: &str,
    heading: &str,
    is_offered: fn(&str) -> bool,
) -> Result<Response, PageError> {
    session.require(op::CreateAuthenticator)?;
    let admin = session.admin();
    let offered = words::MECHANISMS.iter().filter(|mechanism| is_offered(mechanism.name));
    let body = html! {
        div { @for words::MechanismWords { name: mechanism, title, description } in offered {
            section.types id=(mechanism) {
                div { h2 { (title) } p.small.muted { (description) } }
                div { @for kind in portcullis_backends::kinds().iter().filter(|kind| kind.mechanism == *mechanism) {
                    a href=(urls::new_of_type(chain, mechanism, kind.backend)) {
                        (backend_icon(mechanism, kind.backend))
                        span {
                            strong { (kind.title) } " "
                            span.small.muted {
                                @if is_in_use(admin, chain, kind) { span.in-use { "In use" } " A second one needs its own name" } @else { (summary(kind)) }
                            }
                        }
                        (icon("next"))
                    }
                } }
            }
        } }
    };
    let page = DashboardPage::new(Section::Authenticators, heading, body).lead(chain_lead(admin, chain));
    Ok(session.page(page.breadcrumbs([(urls::chain(chain), "Authenticators")])))
}

/// `GET /chains/new`.
pub(crate) async fn new_chain(session: Session) -> Result<Response, PageError> {
    session.require(op::CreateAuthenticator)?;
    Ok(chain_page(&session, "", &FormErrors::default()))
}

/// `POST /chains/new`. Stores nothing, because a chain exists only with an authenticator.
pub(crate) async fn name_chain(session: Session, input: FormData) -> Result<Response, PageError> {
    session.require(op::CreateAuthenticator)?;
    let name = input.text("listener").trim();
    Ok(match session.admin().check_new_chain(name) {
        Ok(()) => redirect(&urls::new_authenticator(name, "")),
        Err(error) => chain_page(
            &session,
            name,
            &FormErrors::from(&error).at_controls(&[("chain", "listener")]),
        ),
    })
}

fn chain_page(session: &Session, name: &str, errors: &FormErrors) -> Response {
    let help = "Exactly as the broker sends it, such as `tcp:default` or `mosquitto`. The chain gets this name.";
    let body = html! {
        (errors.summary())
        form.form method="post" action=(NEW_CHAIN) {
            (text(Field::new("listener", "Listener").value(name).help(help).required().errors(errors)))
            div.foot { (Button::primary("Choose the first authenticator")) (link("/authenticators", "Cancel")) }
        }
    };
    session.page(
        DashboardPage::new(Section::Authenticators, "New chain", body)
            .lead(html! { "A listener with its own chain uses neither the authenticators nor the permissions of global." })
            .breadcrumbs([("/authenticators", "Authenticators")])
            .refused(!errors.is_empty()),
    )
}
