//! The rule sources on the page of a chain.

use maud::{Markup, html};
use portcullis_model::auth::STORED_RULES;
use portcullis_server::admin::op;

use super::order::order_form;
use super::shares::round;
use super::steps::{SHARE_MS, StepParts, row, share};
use crate::app_state::AppState;
use crate::authenticators::backend_status::AuthenticatorDetails;
use crate::ui::link_unless;
use crate::urls;
use crate::web::request::Session;

pub(crate) const ORDER_FORM: &str = "source-order";

/// The bar shows which of its questions a source has decided. It has passed the others on.
fn parts(app: &AppState, source: &AuthenticatorDetails) -> StepParts {
    let now = app.clock.now();
    let mut counts = app
        .history()
        .of(source.key())
        .between(now.0.saturating_sub(SHARE_MS), u64::MAX)
        .counts;
    round(&mut counts);
    let [allowed, denied, _, errors] = counts;
    StepParts {
        note: html! { span.small.muted.cut { (source.summary(&app.admin)) } },
        status: source.status_popover(now),
        share: share(&source.part_id("share"), 0, [allowed, denied, errors]),
    }
}

pub(super) fn live_parts(app: &AppState, sources: &[AuthenticatorDetails]) -> Vec<Markup> {
    let all = sources.iter().map(|source| parts(app, source));
    all.flat_map(|parts| [parts.status, parts.share]).collect()
}

pub(super) fn section(session: &Session, chain: &str, sources: &[AuthenticatorDetails]) -> Markup {
    let why_disabled = session.why_disabled(op::UpdateAuthenticator);
    let types = urls::new_source(chain);
    let has_stored_rules = sources.iter().any(|source| source.view.record.backend == STORED_RULES);
    let (order, end) = if has_stored_rules {
        (
            "The sources decide about topics in this order, after a client's own rules.",
            "No match → the chain's default",
        )
    } else {
        (
            "Databases and services decide about topics after the rules of a client and its groups.",
            "No match → rules of the chain",
        )
    };
    html! {
        section id="sources" {
            div.section-head { h2 { "Rule sources" } (link_unless(&types, "Add source", why_disabled)) }
            p.small.muted { (order) @if !sources.is_empty() { " Each bar is the share of topic checks that ended at that source." } }
            @if !sources.is_empty() {
                div.chain {
                    (order_form(ORDER_FORM, chain, sources.iter().map(|source| &*source.key().id)))
                    ol role="list" {
                        @for (index, source) in sources.iter().enumerate() {
                            (row(source, &parts(&session.context.app, source), index, sources.len(), why_disabled))
                        }
                    }
                    div.step.end { span.place aria-hidden="true" { "↓" } strong.about { (end) } }
                }
            }
        }
    }
}
