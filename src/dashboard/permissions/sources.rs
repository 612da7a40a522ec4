//! The rule sources as a step of the page *Permissions*.

use maud::{Markup, html};
use portcullis_model::auth::STORED_RULES;
use portcullis_server::admin::{AppliedRule, op};

use super::shown::{action_link, heading};
use super::steps::Step;
use crate::authenticators::backend_status::AuthenticatorDetails;
use crate::authenticators::switches::switch;
use crate::chains::order::order_form;
use crate::chains::sources::ORDER_FORM;
use crate::chains::steps::step_menu;
use crate::ui::format;
use crate::urls;
use crate::web::request::Session;

pub(super) fn place_of_stored_rules(sources: &[AuthenticatorDetails]) -> Option<usize> {
    sources
        .iter()
        .position(|source| source.view.record.backend == STORED_RULES)
}

pub(super) fn step(
    session: &Session,
    chain: &str,
    sources: &[AuthenticatorDetails],
    deciding: Option<&AppliedRule>,
) -> Markup {
    let why_disabled = session.why_disabled(op::UpdateAuthenticator);
    let types = urls::new_source(chain);
    let add = action_link(&types, "Add source", why_disabled);
    let help = if place_of_stored_rules(sources).is_some() {
        "Asked from top to bottom. “Stored rules” stands for names, groups, namespaces and the chain."
    } else {
        "Databases and services, asked from top to bottom."
    };
    html! {
        (heading(Step::Sources.title(), help, &add))
        (order_form(ORDER_FORM, chain, sources.iter().map(|source| &*source.key().id)))
        @for (index, source) in sources.iter().enumerate() {
            @let decides = deciding.is_some_and(|row| row.name == source.key().id);
            div.rule-source.decides[decides] {
                a.name href=(urls::authenticator(source.key(), "")) { (source.icon()) (source.name()) }
                span.muted { (source.summary(session.admin())) @if decides { " " span.mark { "Decides" } } }
                (source.status_popover(session.now()))
                span.num.muted title="Median time" { (format::latency(source.status.total.p50)) }
                div.actions { (switch(source, why_disabled)) (step_menu(source, index, sources.len(), why_disabled)) }
            }
        }
    }
}
