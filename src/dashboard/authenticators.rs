//! The page of a chain: its steps in order, with their status and their share of the logins.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};

use super::app_state::AppState;
use super::authenticator_switches::switch;
use super::backend_status::{AuthenticatorDetails, BackendState};
use super::chain_order::order_form;
use super::format;
use super::history::whole_chain;
use super::live::LiveParts;
use super::page::{DashboardPage, Section};
use super::request::Session;
use super::ui::{empty_state, icon, icon_link, link, link_unless, menu, picker, primary_link};
use super::urls::{self, ChainQuery};
use crate::admin::{Admin, EffectiveChain, Role};
use crate::auth::{NoAuthenticator, OnFailure};

const SHARE_MS: u64 = 5 * 60_000;

/// The parts of the page that change.
struct ChainParts {
    rate: Markup,
    /// Note, status and share of each step.
    steps: Vec<[Markup; 3]>,
    /// The share of logins that no step decides.
    rest: Markup,
}

impl ChainParts {
    fn new(app: &AppState, chain: &str, steps: &[AuthenticatorDetails]) -> Self {
        let (now, whole) = (app.clock.now(), whole_chain(chain));
        let counts = |key| {
            app.history()
                .of(key)
                .between(now.0.saturating_sub(SHARE_MS), u64::MAX)
                .counts
                .map(|count| count as f64)
        };
        let all @ [_, _, not_found, mut errors_left] = counts(&whole);
        let (total, mut start, mut blocker, mut parts) = (all.iter().sum(), 0.0, None, Vec::new());
        for step in steps {
            let (record, [allowed, denied, _, errors]) = (&step.view.record, counts(step.key()));
            let denies = record.on_failure == OnFailure::Deny;
            // Clients with another method pass the step that is down.
            let blocked_by = blocker.filter(|_| record.enabled && step.status.total.rate == 0.0);
            let note = html! {
                span.small.muted.cut.blocked[blocked_by.is_some()] id=(step.part_id("note")) {
                    @if let Some(name) = blocked_by { "Not reached: " (name) " is down" } @else { (step.summary(&app.admin)) }
                }
            };
            parts.push([
                note,
                step.status_popover(now),
                share(&step.part_id("share"), start, [allowed, denied, errors], total),
            ]);
            let ending_errors = if denies { errors } else { 0.0 };
            (start, errors_left) = (start + allowed + denied + ending_errors, errors_left - ending_errors);
            blocker = blocker.or(
                (denies && record.precondition.is_empty() && step.state() == BackendState::Down).then(|| step.name()),
            );
        }
        let rate = format::number(app.history().of(&whole).rates(None).iter().sum());
        Self {
            rate: html! { strong id="rate" { (rate) " logins/s" } },
            steps: parts,
            rest: share("rest", start, [0.0, not_found, errors_left], total),
        }
    }
}

/// A bar that begins at `start`, and its numbers: allowed, denied, errors.
fn share(id: &str, start: f64, counts @ [allowed, denied, _]: [f64; 3], total: f64) -> Markup {
    let parts = ["allowed", "denied", "errors"]
        .into_iter()
        .zip(counts)
        .filter(|_| counts.iter().any(|count| *count > 0.0));
    html! {
        div.share id=(id) {
            svg aria-hidden="true" {
                @for ((class, count), before) in parts.clone().zip([0.0, allowed, allowed + denied]) {
                    @if count > 0.0 { rect class=(class) x=(format::percent(start + before, total)) width=(format::percent(count, total)) height="100%" rx="2" {} }
                }
            }
            @for (class, count) in parts {
                span class=(if count > 0.0 { class } else { "muted" }) { (format::percent(count, total)) span.unseen { " " (class) } }
            }
        }
    }
}

pub(super) fn live(app: &AppState, chain: &str) -> LiveParts {
    let steps = AuthenticatorDetails::of_chain(&app.admin, chain);
    let ChainParts {
        rate,
        steps: parts,
        rest,
    } = ChainParts::new(app, chain, &steps);
    Ok((
        parts.into_iter().flatten().chain([rate, rest]).collect(),
        state_hash(&app.admin, &steps),
    ))
}

/// Hash of the data that the controls depend on. It is equal on all nodes and after a restart.
pub(super) fn state_hash(admin: &Admin, steps: &[AuthenticatorDetails]) -> u64 {
    let mut hash = DefaultHasher::new();
    admin.chains().hash(&mut hash);
    steps.iter().for_each(|step| step.view.record.revision.hash(&mut hash));
    hash.finish()
}

/// The menu beside a title, if there are several chains.
pub(super) fn chain_picker(admin: &Admin, chain: &str, url: fn(&str) -> String) -> Markup {
    let choices: Vec<_> = admin.chains().into_iter().map(|name| (url(&name), name)).collect();
    html! { @if choices.iter().any(|(_, name)| name != chain) { (picker(&format!("Chain {chain}"), &choices)) } }
}

/// `GET /authenticators`.
pub(super) async fn list(session: Session, Query(query): Query<ChainQuery>) -> Response {
    list_page(&session, query.name(), html! {})
}

/// The page with a message.
pub(super) fn list_page(session: &Session, chain: &str, notice: Markup) -> Response {
    let (admin, why_disabled) = (session.admin(), session.why_disabled(Role::Editor));
    let steps = AuthenticatorDetails::of_chain(admin, chain);
    let parts = ChainParts::new(&session.context.app, chain, &steps);
    let (end, until_then) = match admin.effective_chain(chain) {
        EffectiveChain::Own | EffectiveChain::Global => ("No match → denied", "the chain global decides"),
        EffectiveChain::Empty(NoAuthenticator::Allow) => ("No authenticator → allowed", "every client is allowed"),
        EffectiveChain::Empty(NoAuthenticator::Deny) => ("No authenticator → denied", "every client is denied"),
    };
    let body = html! {
        @if steps.is_empty() {
            @let add = link_unless(&urls::new_authenticator(chain, ""), "Add the first authenticator", why_disabled);
            (empty_state("No authenticator yet", &format!("Until you add one, {until_then}."), &add))
        } @else {
            div.chain {
                (order_form(chain, steps.iter().map(|step| &*step.key().id)))
                div.step.heads.small {
                    (parts.rate) span.health { "Status" }
                    div.share { span { "Share of logins, last 5 min" } span.key.allowed { "Allowed" } span.key.denied { "Denied" } span.key.errors { "Errors" } }
                    span.controls { "On" }
                }
                ol role="list" id="chain" data-order="/authenticators/order" {
                    @for (index, (step, parts)) in steps.iter().zip(&parts.steps).enumerate() { (row(step, parts, index, steps.len(), why_disabled)) }
                }
                div.step.end { span.place aria-hidden="true" { "✕" } strong.about { (end) } (parts.rest) }
            }
        }
    };
    let actions = html! {
        @if admin.chain_rules(chain).is_ok() { (link(&urls::permissions(chain), "Permissions")) }
        (icon_link(&urls::with_chain("/try", chain), "login", "Try a login", None))
        (primary_link(&urls::new_authenticator(chain, ""), "Add authenticator", why_disabled))
    };
    session.page(
        DashboardPage::new(Section::Authenticators, "Authenticators", body)
            .around_title(html! {}, chain_picker(admin, chain, urls::chain))
            .lead(html! { "Each login goes down the list until a step allows or denies it." })
            .actions(actions)
            .notice(notice)
            .live(format!("chain:{chain}"), state_hash(admin, &steps)),
    )
}

fn row(
    step: &AuthenticatorDetails,
    [note, status, share]: &[Markup; 3],
    index: usize,
    count: usize,
    why_disabled: Option<&str>,
) -> Markup {
    let (id, name, url) = (&step.key().id, step.name(), |page| {
        urls::authenticator(step.key(), page)
    });
    let not_up = why_disabled.or((index == 0).then_some("It is already the first."));
    let not_down = why_disabled.or((index + 1 == count).then_some("It is already the last."));
    let items = html! {
        a href=(url("/settings")) { "Settings" }
        @if step.view.keeps_users { a href=(url("/users")) { "Users" } }
        @for (label, to, why) in [("up", "up", not_up), ("down", "down", not_down), ("to top", "top", not_up), ("to bottom", "bottom", not_down)] {
            button form="order" name="move" value={ (to) " " (id) } disabled[why.is_some()] title=[why] { "Move " (label) }
        }
        (link_unless(&url("/delete"), "Delete…", why_disabled))
    };
    html! {
        li.step.idle[!step.view.record.enabled] data-id=(id) {
            button.plain.grip.reserved type="button" hidden aria-pressed="false" aria-describedby="order-help" aria-label={ "Move " (name) }
                disabled[why_disabled.is_some()] title=[why_disabled] { (icon("grip")) }
            span.place { (index + 1) }
            (step.icon())
            div.about { a.name.cut href=(url("")) { (name) } (note) }
            div.health { (status) }
            (share)
            div.controls { (switch(step, why_disabled)) (menu(name, &items)) }
        }
    }
}
