//! The status of an authenticator on all nodes: one word, and a popover with each node.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use maud::{Markup, html};
use portcullis_model::auth::{AuthenticatorKey, Health, OnFailure, ProviderStatus, Timestamp};
use portcullis_server::admin::{AuthenticatorStatus, AuthenticatorView, ClusterView, NodeAuthenticatorStatus};
use portcullis_server::words;

use crate::ui::{
    Button, StatusText, Tone, backend_icon, format, link, node_count, node_name, node_names, pill, provider_status,
    with_code,
};
use crate::urls;

/// An authenticator with its status on all nodes.
pub(crate) struct AuthenticatorDetails {
    pub(crate) view: AuthenticatorView,
    pub(crate) status: AuthenticatorStatus,
}

/// The state of a backend in the whole cluster. The worst state sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum BackendState {
    Down,
    /// The backend works on no node, although some reach it.
    Failing,
    /// The backend works on this many nodes. The others are silent, do not reach it, or its logins fail there.
    Partial(usize),
    Connecting,
    Ready,
    Off,
}

/// Nodes report a change at different times. So only a failure counts against a node. A silent node says nothing about the backend.
fn state(is_enabled: bool, nodes: &[Option<ProviderStatus>]) -> BackendState {
    if !is_enabled {
        return BackendState::Off;
    }

    let count = |status| nodes.iter().filter(|node| **node == status).count();
    let connected = count(Some(ProviderStatus::Connected));
    let failing = count(Some(ProviderStatus::Failing));
    let faulty = count(Some(ProviderStatus::Disconnected)) + failing;
    let silent = count(None);

    if connected > 0 && faulty > 0 {
        BackendState::Partial(nodes.len() - faulty - silent)
    } else if connected > 0 {
        BackendState::Ready
    } else if failing > 0 {
        BackendState::Failing
    } else if faulty > 0 {
        BackendState::Down
    } else {
        BackendState::Connecting
    }
}

/// The health that a node reports now. The last report of a silent node does not count.
pub(crate) fn health(node: &NodeAuthenticatorStatus) -> Option<&Health> {
    if node.answered { node.health.as_ref() } else { None }
}

/// The mark and the words for a backend on one node; `None` is a silent node.
pub(crate) fn on_node(health: Option<&Health>) -> StatusText {
    let Some(health) = health else {
        return StatusText::new(Tone::Off, "No answer");
    };
    let mut status = provider_status(health.status);
    if !health.error.is_empty() {
        status.text = words::cause(&health.error);
    }
    status
}

/// How long a node has had its status; empty if that is not known.
fn status_age(node: &NodeAuthenticatorStatus, now: Timestamp) -> String {
    match health(node) {
        Some(health) if health.since != Timestamp::default() => {
            format::minutes(format::time_between(health.since, now))
        }
        _ => String::new(),
    }
}

/// One line of a list of nodes.
pub(crate) fn node_line(node: u64, status: StatusText, time: &str) -> Markup {
    html! { li { (pill(status.tone, &node_name(node))) " " span { (with_code(&status.text)) } " " span.muted { (time) } } }
}

impl AuthenticatorDetails {
    /// The steps of a chain; an empty name means all chains.
    pub(crate) fn of_chain(admin: &ClusterView, chain: &str) -> Vec<Self> {
        admin
            .chain_status(chain)
            .into_iter()
            .map(|(view, status)| Self { view, status })
            .collect()
    }

    pub(crate) fn key(&self) -> &AuthenticatorKey {
        &self.view.record.key
    }

    pub(crate) fn name(&self) -> &str {
        words::authenticator(&self.key().id)
    }

    pub(crate) fn is_rule_source(&self) -> bool {
        self.view.record.is_rule_source()
    }

    pub(crate) fn icon(&self) -> Markup {
        backend_icon(&self.view.record.mechanism, &self.view.record.backend)
    }

    pub(crate) fn state(&self) -> BackendState {
        let nodes = self.status.nodes.iter();
        let statuses: Vec<_> = nodes.map(|node| health(node).map(|health| health.status)).collect();
        state(self.view.record.enabled, &statuses)
    }

    fn status_word(&self) -> StatusText {
        match self.state() {
            BackendState::Down => StatusText::new(Tone::Error, "Down"),
            BackendState::Failing => StatusText::new(Tone::Error, "Failing"),
            BackendState::Partial(ready) => StatusText::new(Tone::Warn, node_count(ready, self.status.nodes.len())),
            BackendState::Connecting => StatusText::new(Tone::Off, "Connecting"),
            BackendState::Ready => StatusText::new(Tone::Ok, "Ready"),
            BackendState::Off => StatusText::new(Tone::Off, "Off"),
        }
    }

    /// The title of the popover: `Down on all nodes`.
    fn status_title(&self) -> String {
        let (word, status) = match self.state() {
            BackendState::Down => ("Down", ProviderStatus::Disconnected),
            BackendState::Failing => ("Failing", ProviderStatus::Failing),
            BackendState::Partial(_) | BackendState::Ready => ("Ready", ProviderStatus::Connected),
            BackendState::Connecting => ("Connecting", ProviderStatus::Connecting),
            BackendState::Off => return "Switched off".to_owned(),
        };
        let nodes = &self.status.nodes;
        let count = nodes
            .iter()
            .filter_map(health)
            .filter(|health| health.status == status)
            .count();
        if count == nodes.len() {
            format!("{word} on all nodes")
        } else {
            format!("{word} on {}", node_count(count, nodes.len()))
        }
    }

    pub(crate) fn pill(&self) -> Markup {
        self.status_word().pill()
    }

    /// The nodes on which the backend does not work.
    pub(crate) fn failures(&self) -> impl Iterator<Item = (u64, &Health)> {
        let nodes = self
            .status
            .nodes
            .iter()
            .filter_map(|node| Some((node.node, health(node)?)));
        nodes.filter(|(_, health)| self.view.record.enabled && health.status.is_faulty())
    }

    /// Where, since when and why the backend fails.
    pub(crate) fn problem(&self) -> Option<String> {
        let (_, first) = self.failures().min_by_key(|(_, health)| health.since)?;
        let nodes = node_names(self.failures().map(|(node, _)| node));
        let place = match self.state() {
            BackendState::Down | BackendState::Failing => format!("Since {}", format::time(first.since, "%R %Z")),
            _ if first.status == ProviderStatus::Failing => format!("Failing on {nodes}"),
            _ => format!("Not reached from {nodes}"),
        };
        Some(format!("{place}. {}.", words::cause(&first.error)))
    }

    /// The type and the source of users: `Password · 41,204 users`.
    pub(crate) fn summary(&self, admin: &ClusterView) -> String {
        let view = &self.view;
        let record = &self.view.record;
        let kind = if self.name() == view.title {
            words::mechanism(&record.mechanism)
        } else {
            view.title
        };
        if view.keeps_users {
            return format!("{kind} · {}", format::count_of(admin.count_users(self.key()), "user"));
        }
        match portcullis_backends::receivers(&record.settings).into_iter().next() {
            Some(server) => format!("{kind} · {server}"),
            None => kind.to_owned(),
        }
    }

    /// The id of one of its live parts.
    pub(crate) fn part_id(&self, part: &str) -> String {
        format!(
            "{part}-{:x}",
            BuildHasherDefault::<DefaultHasher>::new().hash_one(self.key())
        )
    }

    pub(crate) fn status_popover(&self, now: Timestamp) -> Markup {
        let denies = self.view.record.on_failure == OnFailure::Deny;
        let effect = if self.is_rule_source() {
            "Topics that reach this source are refused."
        } else if denies {
            "Logins that reach this step are denied."
        } else {
            "Logins that reach this step fail, unless a later step knows the client."
        };
        html! {
            details.menu.nodes id=(self.part_id("status")) data-say={ (self.name()) ": " (self.status_word().text) } {
                summary { (self.pill()) }
                div.popover {
                    strong { (self.status_title()) }
                    ul.node-list role="list" {
                        @for node in &self.status.nodes {
                            (node_line(node.node, on_node(health(node)), &status_age(node, now)))
                        }
                    }
                    @if self.failures().next().is_some() {
                        p.small.muted { (effect) }
                        div.actions.editors {
                            form method="post" action=(urls::authenticator(self.key(), "/check")) { (Button::new("Check again").value("action", "test")) }
                            (link(&urls::authenticator(self.key(), "/settings"), "Open settings"))
                            @if denies && !self.is_rule_source() { (link(&urls::authenticator(self.key(), "/skip"), "Skip while down")) }
                        }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ProviderStatus::{Connected, Connecting, Disabled, Disconnected, Failing};
    use super::{BackendState, state};

    #[test]
    fn a_change_that_has_not_reached_every_node_is_no_problem() {
        assert_eq!(
            state(true, &[Some(Connected), Some(Connecting), Some(Disabled)]),
            BackendState::Ready
        );
        assert_eq!(state(false, &[Some(Disabled), Some(Disconnected)]), BackendState::Off);
        assert_eq!(
            state(true, &[Some(Connected), Some(Disconnected), None]),
            BackendState::Partial(1)
        );
        assert_eq!(state(true, &[Some(Disconnected), None]), BackendState::Down);
    }

    #[test]
    fn a_stopped_node_is_no_problem_of_the_backend() {
        assert_eq!(
            state(true, &[Some(Connected), Some(Connected), None]),
            BackendState::Ready
        );
    }

    #[test]
    fn a_node_on_which_logins_fail_does_not_count_as_ready() {
        assert_eq!(state(true, &[Some(Failing), Some(Disconnected)]), BackendState::Failing);
        assert_eq!(state(true, &[Some(Failing), Some(Connected)]), BackendState::Partial(1));
    }
}
