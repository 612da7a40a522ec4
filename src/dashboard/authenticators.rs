//! The page of a chain: its authenticators in order, with status.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};

use super::chain_order::order_form;
use super::flash::Flash;
use super::form::FormData;
use super::format;
use super::mechanisms::mechanism_title;
use super::page::{DashboardPage, Section};
use super::page_error::PageError;
use super::request::Session;
use super::ui::{
    Button, Tone, banner, empty_state, hidden, link, link_unless, node_count, node_name, node_names, pill,
    primary_link, provider_pill, with_code,
};
use super::urls::{self, ChainQuery};
use crate::admin::{
    AuthenticatorStatus, AuthenticatorView, CommonStatus, EffectiveChain, NodeAuthenticatorStatus, Role,
};
use crate::auth::{AuthenticatorKey, GLOBAL_CHAIN, NoAuthenticator, OnFailure, ProviderStatus, Timestamp, default_id};

pub(super) type AuthenticatorRow = (AuthenticatorView, AuthenticatorStatus);

/// The operator's name for an authenticator, otherwise its product: `PostgreSQL`.
pub(super) fn display_name(view: &AuthenticatorView) -> &str {
    let record = &view.record;
    if record.key.id == default_id(&record.mechanism, &record.backend) {
        view.title
    } else {
        &record.key.id
    }
}

/// `GET /authenticators`.
pub(super) async fn list(session: Session, Query(query): Query<ChainQuery>) -> Response {
    list_page(&session, query.name(), html! {})
}

/// The page with a message.
pub(super) fn list_page(session: &Session, chain: &str, notice: Markup) -> Response {
    let admin = session.admin();
    let (chains, mut rows) = (admin.chains(), admin.chain_status(chain));
    let state_hash = state_hash(&chains, &rows);
    // A banner shows these already. In a row, they would move the switches.
    let is_new = |warning: &String| !session.health.open_chains.contains(warning);
    rows.iter_mut().for_each(|(view, _)| view.warnings.retain(is_new));
    let (why_disabled, now) = (session.why_disabled(Role::Editor), session.now());
    let effective_chain = admin.effective_chain(chain);
    let add = |label| primary_link(&urls::wizard(chain, ""), label, why_disabled);
    let body = html! {
        (chain_tabs(&chains, chain))
        @if rows.is_empty() {
            div.card {
                (empty_state(
                    "No authenticator yet",
                    &format!("An authenticator checks the credentials of clients. {}", without_authenticators(effective_chain)),
                    &add("Add the first authenticator"),
                ))
            }
        } @else {
            (order_form(chain, rows.iter().map(|(view, _)| &*view.record.key.id)))
            div.card.flush {
                ol.chain role="list" id="chain" data-order="/authenticators/order" {
                    @for (index, row) in rows.iter().enumerate() { (render_row(row, index, rows.len(), why_disabled, now)) }
                }
                div.chain-end {
                    span { "└ " (end_of_chain(effective_chain)) }
                    a href="/settings" { "Chains without authenticators" }
                }
            }
        }
        // Below the list, because it appears and disappears with the switches.
        (problems(rows.iter().map(|(view, status)| (view, status))))
    };
    let title = if chain == GLOBAL_CHAIN {
        "Authenticators".to_owned()
    } else {
        format!("Authenticators of {chain}")
    };
    session.page(
        DashboardPage::new(Section::Authenticators, &title, body)
            .lead(html! { "Checked from top to bottom. The first to allow or deny decides." })
            .actions(html! {
                @if chains.iter().any(|name| name == chain) { (link(&urls::permissions(chain), "Permissions")) }
                (link("/try", "Try a login"))
                (add("Add authenticator"))
            })
            .notice(notice)
            .live(format!("chain:{chain}"), state_hash),
    )
}

/// Result of a login that no authenticator decides.
fn end_of_chain(chain: EffectiveChain) -> &'static str {
    match chain {
        EffectiveChain::Own | EffectiveChain::Global => "No match → denied",
        EffectiveChain::Empty(NoAuthenticator::Allow) => "No authenticator → allowed",
        EffectiveChain::Empty(NoAuthenticator::Deny) => "No authenticator → denied",
    }
}

fn without_authenticators(chain: EffectiveChain) -> &'static str {
    match chain {
        EffectiveChain::Own | EffectiveChain::Global => "Until you add one, the chain global decides.",
        EffectiveChain::Empty(NoAuthenticator::Allow) => "Until you add one, every client is allowed.",
        EffectiveChain::Empty(NoAuthenticator::Deny) => "Until you add one, every client is denied.",
    }
}

/// Hash of the data that the controls depend on. It is equal on all nodes and after a restart.
pub(super) fn state_hash(chains: &[String], rows: &[AuthenticatorRow]) -> u64 {
    let mut hash = DefaultHasher::new();
    chains.hash(&mut hash);
    for (view, _) in rows {
        (&view.record.key.id, view.record.revision).hash(&mut hash);
    }
    hash.finish()
}

fn chain_tabs(chains: &[String], current: &str) -> Markup {
    if chains.len() < 2 {
        return html! {};
    }
    html! {
        nav.tabs aria-label="Chains" {
            @for name in chains {
                a href=(urls::chain(name)) aria-current=[(name == current).then_some("page")] { (name) }
            }
        }
    }
}

/// A banner for each unreachable backend.
pub(super) fn problems<'a>(
    authenticators: impl IntoIterator<Item = (&'a AuthenticatorView, &'a AuthenticatorStatus)>,
) -> Markup {
    let problems: Vec<_> = authenticators.into_iter().filter_map(problem).collect();
    html! {
        div.stack id="troubles" hidden[problems.is_empty()] {
            @for problem in problems { (banner(Tone::Warn, &html! { (problem) }, None)) }
        }
    }
}

fn problem((view, status): (&AuthenticatorView, &AuthenticatorStatus)) -> Option<String> {
    let failed = |node: &&NodeAuthenticatorStatus| has_status(node, ProviderStatus::Disconnected);
    let failed: Vec<_> = status.nodes.iter().filter(failed).collect();
    let first = failed.first().filter(|_| view.record.enabled)?;
    let nodes: Vec<_> = failed.iter().map(|node| node.node).collect();
    let effect = match view.record.on_failure {
        OnFailure::Next => "logins continue with the next authenticator",
        OnFailure::Deny => "logins that reach it are denied",
    };
    let error = first.health.as_ref().map_or("", |health| &*health.error);
    let (name, nodes) = (display_name(view), node_names(&nodes));
    Some(format!("{name} does not answer on {nodes}: {effect}. {error}"))
}

fn has_status(node: &NodeAuthenticatorStatus, status: ProviderStatus) -> bool {
    node.answered && node.health.as_ref().is_some_and(|health| health.status == status)
}

fn render_row(
    (view, status): &AuthenticatorRow,
    index: usize,
    count: usize,
    why_disabled: Option<&str>,
    now: Timestamp,
) -> Markup {
    let record = &view.record;
    let (key, id) = (&record.key, &*record.key.id);
    html! {
        li data-id=(id) {
            button.plain.icon.grip.reserved type="button" hidden aria-pressed="false" aria-describedby="order-help"
                aria-label={ "Move " (id) } disabled[why_disabled.is_some()] title=[why_disabled] { "⠿" }
            span.place { (index + 1) }
            div.tight {
                a.name href=(urls::authenticator(key, "")) { (view.title) }
                span.small.muted { (mechanism_title(&record.mechanism)) @if display_name(view) == id { " · " (id) } }
                @for warning in &view.warnings { span.small { span aria-hidden="true" { "▲ " } (with_code(warning)) } }
            }
            div.health { (status_by_node(key, status, now)) }
            div.rate.num { (rate(key, status)) }
            div.controls { (controls(view, index, count, why_disabled)) }
        }
    }
}

/// Common status, with the status of each node in a popover.
pub(super) fn status_by_node(key: &AuthenticatorKey, status: &AuthenticatorStatus, now: Timestamp) -> Markup {
    html! {
        details.nodes id={ "st-" (hex::encode(&key.id)) } data-say={ (key.id) " is " (cluster_status(status)) } {
            summary { (cluster_status_pill(status)) }
            ul role="list" {
                @for node in &status.nodes { li { (node_status(node, now)) } }
            }
        }
    }
}

fn node_status(node: &NodeAuthenticatorStatus, now: Timestamp) -> Markup {
    html! {
        strong { (node_name(node.node)) }
        @match (&node.health, node.answered) {
            (Some(health), true) => {
                (provider_pill(health.status))
                @if !node.figures.p50.is_zero() { span.muted.small { (format::latency(node.figures.p50)) } }
                @if !health.error.is_empty() { span.small { (health.error) } }
                span.muted.small { (format::since(now, health.since)) }
            }
            _ => {
                (pill(Tone::Off, "No answer"))
                span.muted.small { (node.error) }
            }
        }
    }
}

/// Status pill for all nodes. It also names nodes that do not respond, because their status is unknown.
pub(super) fn cluster_status_pill(status: &AuthenticatorStatus) -> Markup {
    let silent = status.silent();
    let no_answer = || pill(Tone::Warn, &format!("No answer from {}", node_names(&silent)));
    match status.status {
        CommonStatus::Unknown | CommonStatus::Same(ProviderStatus::Disabled) => responding_pill(status),
        _ if silent.is_empty() => responding_pill(status),
        CommonStatus::Same(ProviderStatus::Connected) => no_answer(),
        _ => html! { (responding_pill(status)) " " (no_answer()) },
    }
}

/// Status of the nodes that respond.
fn responding_pill(status: &AuthenticatorStatus) -> Markup {
    match status.status {
        CommonStatus::Same(same) => provider_pill(same),
        CommonStatus::Unknown => pill(Tone::Off, "No answer"),
        CommonStatus::Inconsistent => {
            let is_connected = |node: &&NodeAuthenticatorStatus| has_status(node, ProviderStatus::Connected);
            let connected = status.nodes.iter().filter(is_connected).count();
            let connected = node_count(connected, status.nodes.len());
            pill(Tone::Warn, &format!("Inconsistent, {connected}"))
        }
    }
}

/// For screen readers.
pub(super) fn cluster_status(status: &AuthenticatorStatus) -> String {
    let text = match status.status {
        CommonStatus::Same(ProviderStatus::Connected) => "connected",
        CommonStatus::Same(ProviderStatus::Connecting) => "connecting",
        CommonStatus::Same(ProviderStatus::Disconnected) => "disconnected",
        CommonStatus::Same(ProviderStatus::Disabled) => "disabled",
        CommonStatus::Inconsistent => "inconsistent",
        CommonStatus::Unknown => return "unknown".to_owned(),
    };
    match status.silent().as_slice() {
        [] => text.to_owned(),
        silent => format!("{text}, without an answer from {}", node_names(silent)),
    }
}

/// `2 of 3 nodes`, if some nodes do not respond.
pub(super) fn responding_nodes(status: &AuthenticatorStatus) -> Option<String> {
    let (all, silent) = (status.nodes.len(), status.silent().len());
    (silent > 0).then(|| node_count(all - silent, all))
}

/// Logins per second on all nodes.
pub(super) fn rate(key: &AuthenticatorKey, status: &AuthenticatorStatus) -> Markup {
    html! {
        span id={ "rt-" (hex::encode(&key.id)) } {
            (format::rate(status.total.rate))
            @if let Some(nodes) = responding_nodes(status) { " " span.small.muted { (nodes) } }
        }
    }
}

fn controls(view: &AuthenticatorView, index: usize, count: usize, why_disabled: Option<&str>) -> Markup {
    let (key, id) = (&view.record.key, &*view.record.key.id);
    let why_not_up = why_disabled.or((index == 0).then_some("It is already the first."));
    let why_not_down = why_disabled.or((index + 1 == count).then_some("It is already the last."));
    let icon = |label, direction: &str, why_disabled: Option<&str>| {
        let name = format!("Move {id} {direction}");
        html! {
            button.icon form="order" name="move" value={ (direction) " " (id) } aria-label=(name) disabled[why_disabled.is_some()]
                title=(why_disabled.unwrap_or(&name)) { (label) }
        }
    };
    let menu_item = |label, target: &str, why_disabled: Option<&str>| {
        html! {
            button form="order" name="move" value={ (target) " " (id) } disabled[why_disabled.is_some()] title=[why_disabled] { (label) }
        }
    };
    html! {
        (switch(view, why_disabled))
        (icon("↑", "up", why_not_up))
        (icon("↓", "down", why_not_down))
        a.button href=(urls::authenticator(key, "/settings")) aria-label={ "Settings of " (id) } { "Settings" }
        details.menu {
            summary aria-label={ "More about " (id) } { "⋯" }
            div {
                (menu_item("Move to top", "top", why_not_up))
                (menu_item("Move to bottom", "bottom", why_not_down))
                @if view.keeps_users { a href=(urls::authenticator(key, "/users")) { "Users" } }
                (link_unless(&urls::authenticator(key, "/delete"), "Delete…", why_disabled))
            }
        }
    }
}

pub(super) fn switch(view: &AuthenticatorView, why_disabled: Option<&str>) -> Markup {
    let record = &view.record;
    html! {
        form method="post" action=(urls::authenticator(&record.key, "/enabled")) {
            (hidden("enabled", if record.enabled { "false" } else { "true" }))
            button.switch role="switch" aria-checked=(record.enabled) aria-label={ (record.key.id) " enabled" }
                disabled[why_disabled.is_some()] title=[why_disabled] { @if record.enabled { "On" } @else { "Off" } }
        }
    }
}

/// `POST /authenticators/{id}/enabled`: changes no other setting, even from an old page.
pub(super) async fn set_enabled(
    session: Session,
    key: AuthenticatorKey,
    input: FormData,
) -> Result<Response, PageError> {
    session.require(Role::Editor)?;
    let authenticator = session.authenticator(&key)?;
    let name = authenticator.name();
    let (enabled, text, undo) = match input.text("enabled") {
        "true" => (true, format!("{name} is enabled."), "false"),
        "false" => (false, format!("{name} is disabled."), "true"),
        _ => return Err(PageError::invalid_request("The field `enabled` must be true or false.")),
    };
    if !enabled
        && !input.has("sure")
        && let Some(result) = result_without(&session, &key)
    {
        return Ok(confirm_disabling(&session, &key, name, result));
    }
    let (admin, options) = (session.admin(), session.write_options());
    admin.set_authenticator_enabled(&options, &key, enabled).await?;
    // Returns to the page with the switch, so that a second click undoes the first.
    let own_pages = ["", "/settings"].map(|page| urls::authenticator(&key, page));
    let page = own_pages.into_iter().find(|page| *page == session.context.page_url);
    Ok(Flash::new(text)
        .with_undo(urls::authenticator(&key, "/enabled"), &[("enabled", undo)])
        .redirect(&page.unwrap_or_else(|| urls::chain(&key.chain))))
}

/// Result of every login after disabling this authenticator. `None` if other authenticators remain, or none is enabled now.
fn result_without(session: &Session, key: &AuthenticatorKey) -> Option<NoAuthenticator> {
    let admin = session.admin();
    match (
        admin.effective_chain(&key.chain),
        admin.effective_chain_if_disabled(key),
    ) {
        (EffectiveChain::Empty(_), _) => None,
        (_, EffectiveChain::Empty(result)) => Some(result),
        _ => None,
    }
}

fn confirm_disabling(session: &Session, key: &AuthenticatorKey, name: &str, result: NoAuthenticator) -> Response {
    let (result, setting, button) = match result {
        NoAuthenticator::Allow => ("allowed", "allow", "Disable and allow every login"),
        NoAuthenticator::Deny => ("denied", "deny", "Disable and deny every login"),
    };
    let body = html! {
        (banner(Tone::Error, &html! {
            strong { "Every client will be " (result) ". " }
            (name) " is the last enabled authenticator, and the cluster setting for chains without one is to " (setting) "."
        }, None))
        form.actions method="post" action=(urls::authenticator(key, "/enabled")) {
            (hidden("enabled", "false"))
            (hidden("sure", "true"))
            (Button::danger(button))
            (link(&urls::chain(&key.chain), "Cancel"))
        }
    };
    let title = format!("Disable {name}?");
    session.page(
        DashboardPage::new(Section::Authenticators, &title, body).breadcrumbs([("/authenticators", "Authenticators")]),
    )
}

#[cfg(test)]
mod tests {
    use super::{
        AuthenticatorKey, AuthenticatorStatus, CommonStatus, NodeAuthenticatorStatus, ProviderStatus, Timestamp,
        cluster_status_pill, rate, status_by_node,
    };
    use crate::auth::{BackendUsage, Health, MetricsSnapshot};

    /// Status of three nodes, some of which do not respond.
    fn status(common: CommonStatus, silent: &[u64]) -> AuthenticatorStatus {
        let node = |node| NodeAuthenticatorStatus {
            node,
            answered: !silent.contains(&node),
            health: Some(Health::connected(Timestamp(1))),
            figures: MetricsSnapshot::default(),
            usage: BackendUsage::default(),
            age: None,
            error: "last report 9 s ago".into(),
        };
        AuthenticatorStatus {
            status: common,
            nodes: (1..=3).map(node).collect(),
            total: MetricsSnapshot::default(),
        }
    }

    fn pills(common: CommonStatus, silent: &[u64]) -> String {
        cluster_status_pill(&status(common, silent)).into_string()
    }

    #[test]
    fn nodes_that_do_not_respond_are_named() {
        use ProviderStatus::{Connected, Disabled, Disconnected};
        let connected = CommonStatus::Same(Connected);
        assert!(pills(connected, &[]).contains("●</span>Connected"));
        let one = pills(connected, &[3]);
        assert!(
            one.contains("▲</span>No answer from n3") && !one.contains("Connected"),
            "{one}"
        );
        assert!(pills(connected, &[2, 3]).contains("No answer from n2, n3"));
        let both = pills(CommonStatus::Same(Disconnected), &[3]);
        assert!(
            both.contains("✕</span>Disconnected") && both.contains("No answer from n3"),
            "{both}"
        );
        let mixed = pills(CommonStatus::Inconsistent, &[3]);
        assert!(
            mixed.contains("Inconsistent, 2 of 3 nodes") && mixed.contains("No answer from n3"),
            "{mixed}"
        );
        assert!(
            !pills(CommonStatus::Same(Disabled), &[3]).contains("n3"),
            "disabled everywhere"
        );
    }

    #[test]
    fn rates_show_how_many_nodes_respond() {
        let key = AuthenticatorKey {
            chain: "global".into(),
            id: "db".into(),
        };
        let connected = CommonStatus::Same(ProviderStatus::Connected);
        let silent = status(connected, &[3]);
        assert!(rate(&key, &silent).into_string().contains("2 of 3 nodes"));
        let listed = status_by_node(&key, &silent, Timestamp(2)).into_string();
        assert!(
            listed.contains("db is connected, without an answer from n3") && listed.contains("last report 9 s ago"),
            "{listed}"
        );
        assert!(!rate(&key, &status(connected, &[])).into_string().contains("nodes"));
    }
}
