//! The page of a chain: its steps in order, with their status and their share of the logins.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{NoAuthenticator, OnFailure};
use portcullis_server::admin::{ClusterView, EffectiveChain, op};

use super::order::order_form;
use super::shares::{Share, StepCounts, WHOLE, shares};
use super::sources;
use crate::app_state::AppState;
use crate::authenticators::backend_status::{AuthenticatorDetails, BackendState};
use crate::authenticators::switches::switch;
use crate::authenticators::types::NEW_CHAIN;
use crate::logins::history::whole_chain;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{NamedUrl, empty_state, format, icon, icon_link, link, link_unless, menu, picker, primary_link};
use crate::urls;
use crate::urls::ChainQuery;
use crate::web::live::{Gone, LiveParts};
use crate::web::request::Session;

/// The shares count the logins of this time.
pub(super) const SHARE_MS: u64 = 5 * 60_000;

pub(crate) struct ChainEntries {
    steps: Vec<AuthenticatorDetails>,
    pub(crate) sources: Vec<AuthenticatorDetails>,
    pub(crate) state_hash: u64,
}

impl ChainEntries {
    pub(crate) fn read(admin: &ClusterView, chain: &str) -> Self {
        let mut steps = AuthenticatorDetails::of_chain(admin, chain);
        Self {
            state_hash: state_hash(admin, &steps),
            sources: steps.extract_if(.., |step| step.is_rule_source()).collect(),
            steps,
        }
    }
}

/// The parts of the page that change.
struct ChainParts {
    rate: Markup,
    steps: Vec<StepParts>,
    /// The share of logins that no step decides.
    rest: Markup,
}

/// The parts of a row that change.
pub(super) struct StepParts {
    pub(super) note: Markup,
    pub(super) status: Markup,
    pub(super) share: Markup,
}

impl ChainParts {
    fn new(app: &AppState, chain: &str, steps: &[AuthenticatorDetails]) -> Self {
        let now = app.clock.now();
        let whole = whole_chain(chain);
        let counts = |key| {
            app.history()
                .of(key)
                .between(now.0.saturating_sub(SHARE_MS), u64::MAX)
                .counts
        };
        let denies = |step: &AuthenticatorDetails| step.view.record.on_failure == OnFailure::Deny;
        let asked = steps.iter().map(|step| StepCounts {
            counts: counts(step.key()),
            denies_on_failure: denies(step),
        });
        let is_open = steps.iter().all(|step| !step.view.record.enabled);
        let mut shares = shares(&asked.collect::<Vec<_>>(), counts(&whole), is_open);
        let rest = shares.pop().unwrap_or_default();

        let mut start = 0;
        let mut blocker: Option<&str> = None;
        let mut parts = Vec::new();
        for (step, own) in steps.iter().zip(shares) {
            let record = &step.view.record;
            // Clients with another method pass the step that is down.
            let gets_no_logins = record.enabled && step.status.total.rate == 0.0;
            let blocked_by = if gets_no_logins { blocker } else { None };
            let note = html! {
                span.small.muted.cut.blocked[blocked_by.is_some()] id=(step.part_id("note")) {
                    @if let Some(name) = blocked_by { "Not reached: " (name) " is down" } @else { (step.summary(&app.admin)) }
                }
            };
            parts.push(StepParts {
                note,
                status: step.status_popover(now),
                share: share(&step.part_id("share"), start, own),
            });

            start += own.iter().sum::<u64>();
            let ends_every_login = denies(step) && record.precondition.is_empty() && step.state() == BackendState::Down;
            if blocker.is_none() && ends_every_login {
                blocker = Some(step.name());
            }
        }

        let rate = format::number(app.history().of(&whole).rates(None).iter().sum());
        Self {
            rate: html! { strong id="rate" { (rate) " logins/s" } },
            steps: parts,
            rest: share("rest", start, rest),
        }
    }
}

/// A bar that begins at `start`, and its numbers: allowed, denied, errors.
pub(super) fn share(id: &str, start: u64, counts: Share) -> Markup {
    let [allowed, denied, _] = counts;
    let has_logins = counts.iter().any(|count| *count > 0);
    let percent = |part: u64| format::percent(part as f64, WHOLE as f64);
    let parts = ["allowed", "denied", "errors"].into_iter().zip(counts);
    html! {
        div.share id=(id) {
            svg aria-hidden="true" {
                @for ((class, count), before) in parts.clone().zip([0, allowed, allowed + denied]) {
                    @if count > 0 { rect class=(class) x=(percent(start + before)) width=(percent(count)) height="100%" rx="2" {} }
                }
            }
            @if has_logins {
                @for (class, count) in parts {
                    span class=(if count > 0 { class } else { "muted" }) { (percent(count)) span.unseen { " " (class) } }
                }
            }
        }
    }
}

pub(crate) fn live(app: &AppState, chain: &str) -> Result<LiveParts, Gone> {
    let ChainEntries {
        steps,
        sources,
        state_hash,
    } = ChainEntries::read(&app.admin, chain);
    let parts = ChainParts::new(app, chain, &steps);

    let mut fragments = Vec::new();
    for step in parts.steps {
        fragments.extend([step.note, step.status, step.share]);
    }
    fragments.extend([parts.rate, parts.rest]);
    fragments.extend(sources::live_parts(app, &sources));
    Ok(LiveParts { fragments, state_hash })
}

/// Hash of the data that the controls depend on. It is equal on all nodes and after a restart.
fn state_hash(admin: &ClusterView, steps: &[AuthenticatorDetails]) -> u64 {
    let mut hash = DefaultHasher::new();
    admin.chains().hash(&mut hash);
    for step in steps {
        step.view.record.revision.hash(&mut hash);
    }
    hash.finish()
}

/// The menu beside a title: all chains, and for editors a new one.
pub(crate) fn chain_picker(session: &Session, chain: &str, url: fn(&str) -> String) -> Markup {
    let mut choices: Vec<_> = session
        .admin()
        .chains()
        .into_iter()
        .map(|name| NamedUrl { url: url(&name), name })
        .collect();
    if session.may(op::CreateAuthenticator) {
        choices.push(NamedUrl {
            url: NEW_CHAIN.to_owned(),
            name: "New chain…".to_owned(),
        });
    }
    html! { @if choices.iter().any(|choice| choice.name != chain) { (picker(&format!("Chain {chain}"), &choices)) } }
}

/// `GET /authenticators`.
pub(crate) async fn list(session: Session, Query(query): Query<ChainQuery>) -> Response {
    list_page(&session, query.name(), html! {})
}

/// The page with a message.
pub(crate) fn list_page(session: &Session, chain: &str, notice: Markup) -> Response {
    let admin = session.admin();
    let why_disabled = session.why_disabled(op::UpdateAuthenticator);
    let ChainEntries {
        steps,
        sources,
        state_hash,
    } = ChainEntries::read(admin, chain);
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
                (order_form("order", chain, steps.iter().map(|step| &*step.key().id)))
                p.unseen id="order-help" { "Press space to lift, arrow keys to move, space to drop, escape to cancel." }
                div.step.heads.small {
                    (parts.rate) span.health { "Status" }
                    div.share { span { "Share of logins, last 5 min" } span.key.allowed { "Allowed" } span.key.denied { "Denied" } span.key.errors { "Errors" } }
                    span.controls { "On" }
                }
                ol role="list" id="chain" {
                    @for (index, (step, parts)) in steps.iter().zip(&parts.steps).enumerate() { (row(step, parts, index, steps.len(), why_disabled)) }
                }
                div.step.end { span.place aria-hidden="true" { "✕" } strong.about { (end) } (parts.rest) }
            }
        }
        (sources::section(session, chain, &sources))
    };
    let actions = html! {
        @if admin.chain_rules(chain).is_ok() { (link(&urls::permissions(chain), "Permissions")) }
        (icon_link(&urls::with_chain("/try", chain), "login", "Try a login", None))
        (primary_link(&urls::new_authenticator(chain, ""), "Add authenticator", why_disabled))
    };
    session.page(
        DashboardPage::new(Section::Authenticators, "Authenticators", body)
            .title_menu(chain_picker(session, chain, urls::chain))
            .lead(html! { "Each login goes down the list until a step allows or denies it." })
            .actions(actions)
            .notice(notice)
            .live(format!("chain:{chain}"), state_hash),
    )
}

pub(crate) fn step_menu(step: &AuthenticatorDetails, index: usize, count: usize, why_disabled: Option<&str>) -> Markup {
    let id = &step.key().id;
    let name = step.name();
    let url = |page| urls::authenticator(step.key(), page);
    let form_id = if step.is_rule_source() {
        sources::ORDER_FORM
    } else {
        "order"
    };
    let not_up = why_disabled.or((index == 0).then_some("It is already the first."));
    let not_down = why_disabled.or((index + 1 == count).then_some("It is already the last."));
    let items = html! {
        a href=(url("/settings")) { "Settings" }
        @if step.view.keeps_users { a href=(url("/users")) { "Users" } }
        @for (label, to, why) in [("up", "up", not_up), ("down", "down", not_down), ("to top", "top", not_up), ("to bottom", "bottom", not_down)] {
            button form=(form_id) name="move" value={ (to) " " (id) } disabled[why.is_some()] title=[why] { "Move " (label) }
        }
        (link_unless(&url("/delete"), "Delete…", why_disabled))
    };
    menu(name, &items)
}

pub(super) fn row(
    step: &AuthenticatorDetails,
    parts: &StepParts,
    index: usize,
    count: usize,
    why_disabled: Option<&str>,
) -> Markup {
    let id = &step.key().id;
    let name = step.name();
    html! {
        li.step.idle[!step.view.record.enabled] data-id=(id) {
            @if !step.is_rule_source() {
                button.plain.grip.reserved type="button" hidden aria-pressed="false" aria-describedby="order-help" aria-label={ "Move " (name) }
                    disabled[why_disabled.is_some()] title=[why_disabled] { (icon("grip")) }
            }
            span.place { (index + 1) }
            (step.icon())
            div.about { a.name.cut href=(urls::authenticator(step.key(), "")) { (name) } (parts.note) }
            div.health { (parts.status) }
            (parts.share)
            div.controls { (switch(step, why_disabled)) (step_menu(step, index, count, why_disabled)) }
        }
    }
}
