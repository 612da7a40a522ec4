//! Health checks of backends: which node cannot use which, and whether the backend or the node's network is the likely cause.

use portcullis_backends::names_missing_secret;
use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_model::auth::ProviderStatus;

use crate::admin::chains::list::AuthenticatorView;
use crate::admin::chains::status::{AuthenticatorStatus, NodeAuthenticatorStatus};
use crate::admin::diagnosis::nodes::node_list;

/// Checks each authenticator on each node. The advice of a problem is a full sentence, the same for all nodes with the same cause.
pub fn check_backends(rows: &[(AuthenticatorView, AuthenticatorStatus)]) -> Vec<Finding> {
    let backends: Vec<_> = rows
        .iter()
        .map(|(view, status)| BackendCheck::new(view, status))
        .collect();
    backends
        .iter()
        .flat_map(|backend| backend.findings(&backends))
        .collect()
}

/// One authenticator with the nodes that answer.
struct BackendCheck<'a> {
    name: String,
    enabled: bool,
    /// Whether the authenticator connects to a server.
    is_external: bool,
    is_rule_source: bool,
    answering: Vec<&'a NodeAuthenticatorStatus>,
    /// The nodes that cannot use the backend.
    failing: Vec<u64>,
    /// The nodes that reach the backend, but on which logins fail.
    failing_logins: Vec<u64>,
    connecting: Vec<u64>,
}

impl<'a> BackendCheck<'a> {
    fn new(view: &AuthenticatorView, status: &'a AuthenticatorStatus) -> Self {
        let answering: Vec<_> = status.nodes.iter().filter(|node| node.answered).collect();
        let nodes_with = |matches: fn(Option<ProviderStatus>) -> bool| {
            let status = |node: &NodeAuthenticatorStatus| node.health.as_ref().map(|health| health.status);
            let nodes = answering.iter().filter(|node| matches(status(node)));
            nodes.map(|node| node.node).collect()
        };
        Self {
            name: view.name(),
            enabled: view.record.enabled,
            is_external: view.is_external,
            is_rule_source: view.record.is_rule_source(),
            failing: nodes_with(|status| status == Some(ProviderStatus::Disconnected)),
            failing_logins: nodes_with(|status| status == Some(ProviderStatus::Failing)),
            // A node that reports it as disabled has not applied yet that it is enabled.
            connecting: nodes_with(|status| {
                matches!(
                    status,
                    None | Some(ProviderStatus::Connecting | ProviderStatus::Disabled)
                )
            }),
            answering,
        }
    }

    fn findings(&self, all: &[BackendCheck<'_>]) -> Vec<Finding> {
        let name = &self.name;
        if !self.enabled {
            return vec![Finding::ok("backend", name, "disabled")];
        }
        let findings: Vec<_> = self
            .answering
            .iter()
            .filter_map(|node| self.problem_on(node, all))
            .collect();
        if findings.is_empty() {
            let found = format!("connected on {}", node_list(&self.answering_ids()));
            return vec![Finding::ok("backend", name, found)];
        }
        findings
    }

    fn problem_on(&self, node: &NodeAuthenticatorStatus, all: &[BackendCheck<'_>]) -> Option<Finding> {
        let name = &self.name;
        let error = node.health.as_ref().map_or("", |health| &health.error);
        let about = format!("{name} on node {}", node.node);
        if self.failing.contains(&node.node) {
            let advice = if names_missing_secret(error) {
                format!("{name} lacks a secret. Give each node the files and variables that its settings name.")
            } else {
                self.likely_cause(node.node, all)
            };
            return Some(Finding::new(Severity::Failure, "backend", &about, error, advice));
        }
        if self.connecting.contains(&node.node) {
            let found = format!("connecting {error}").trim_end().to_owned();
            let nodes = node_list(&self.connecting);
            let advice = format!("{name} is still connecting on {nodes}. Wait a few seconds.");
            return Some(Finding::new(Severity::Warning, "backend", &about, found, advice));
        }
        if self.failing_logins.contains(&node.node) {
            let found = format!("failing: {error}");
            let nodes = node_list(&self.failing_logins);
            let work = if self.is_rule_source { "Lookups" } else { "Logins" };
            let advice = format!("{work} with {name} are failing on {nodes}. Check its settings and its backend.");
            return Some(Finding::new(Severity::Failure, "backend", &about, found, advice));
        }
        if error.is_empty() {
            return None;
        }
        let source = if self.is_external {
            "its backend"
        } else {
            "its settings and the files that they name"
        };
        let advice = format!("{name} works, but reports a problem. Check {source}.");
        Some(Finding::new(Severity::Warning, "backend", &about, error, advice))
    }

    /// Why the authenticator fails on this node: all nodes fail if the backend is down, and all backends fail if the node's network is.
    fn likely_cause(&self, node: u64, all: &[BackendCheck<'_>]) -> String {
        let name = &self.name;
        if !self.is_external {
            let nodes = node_list(&self.failing);
            return format!("{name} cannot be used on {nodes}. Check its settings and the files that they name.");
        }
        let external: Vec<_> = all.iter().filter(|one| one.enabled && one.is_external).collect();
        let is_isolated = |node: &u64| external.len() > 1 && external.iter().all(|one| one.failing.contains(node));
        let answering = self.answering_ids();
        if answering.len() > 1 && answering.iter().all(is_isolated) {
            return "No node reaches any external backend. Check the network.".to_owned();
        }
        if is_isolated(&node) {
            let count = external.len();
            return format!("Node {node} reaches none of the {count} external backends. Check its network.");
        }
        if self.failing == answering {
            return format!(
                "No node reaches the backend of {name}. Check that it runs and that the settings are right."
            );
        }
        let reachable: Vec<_> = self.failing.iter().copied().filter(|node| !is_isolated(node)).collect();
        let nodes = node_list(&reachable);
        format!("The backend of {name} fails only on {nodes}. Check the network and the secrets there.")
    }

    fn answering_ids(&self) -> Vec<u64> {
        self.answering.iter().map(|node| node.node).collect()
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{AuthenticatorKey, AuthenticatorRecord, Health, Timestamp};

    use super::*;

    /// An authenticator on nodes from 1 on: `c`onnected, `o`pening, `f`ailing, `m`issing a secret, with failing `l`ogins, with a `w`arning, or `s`ilent.
    fn row(id: &str, is_external: bool, on: &str) -> (AuthenticatorView, AuthenticatorStatus) {
        let node = |(node, letter)| {
            let (status, error) = match letter {
                'f' => (ProviderStatus::Disconnected, "connection refused"),
                'm' => (ProviderStatus::Disconnected, "cannot read the secret in `redis`"),
                'l' => (ProviderStatus::Failing, "status 503"),
                'w' => (ProviderStatus::Connected, "a key is ignored"),
                'o' => (ProviderStatus::Connecting, ""),
                _ => (ProviderStatus::Connected, ""),
            };
            NodeAuthenticatorStatus {
                node,
                answered: letter != 's',
                health: Some(Health::new(status, error.to_owned(), Timestamp(0))),
                ..NodeAuthenticatorStatus::default()
            }
        };
        let key = AuthenticatorKey {
            chain: "global".into(),
            id: id.into(),
        };
        let view = AuthenticatorView {
            authorities: Vec::new(),
            record: AuthenticatorRecord {
                key,
                enabled: true,
                ..AuthenticatorRecord::default()
            },
            warnings: Vec::new(),
            title: "",
            keeps_users: false,
            is_external,
        };
        (
            view,
            AuthenticatorStatus::new((1..).zip(on.chars()).map(node).collect()),
        )
    }

    /// What to do, each cause once.
    fn causes(rows: &[(AuthenticatorView, AuthenticatorStatus)]) -> Vec<String> {
        let mut causes: Vec<_> = check_backends(rows).into_iter().map(|finding| finding.advice).collect();
        causes.retain(|cause| !cause.is_empty());
        causes.dedup();
        causes
    }

    #[test]
    fn a_backend_that_fails_everywhere_and_a_node_that_reaches_nothing_are_told_apart() {
        let dead =
            |id| format!("No node reaches the backend of {id}. Check that it runs and that the settings are right.");
        let isolated = "Node 3 reaches none of the 2 external backends. Check its network.".to_owned();
        for (external, expected) in [
            (&["ccc", "ccc"][..], vec![]),
            (&["ccs"], vec![]),
            (&["f"], vec![dead("e1")]),
            (&["ffs"], vec![dead("e1")]),
            (&["fff", "ccc"], vec![dead("e1")]),
            (&["fff", "fff", "ccc"], vec![dead("e1"), dead("e2")]),
            (
                &["fff", "fff"],
                vec!["No node reaches any external backend. Check the network.".to_owned()],
            ),
            (
                &["mmm"],
                vec!["e1 lacks a secret. Give each node the files and variables that its settings name.".to_owned()],
            ),
            (&["ccf", "ccf"], vec![isolated.clone()]),
            (&["ccf", "fff"], vec![isolated.clone(), dead("e2"), isolated]),
            (
                &["cff"],
                vec!["The backend of e1 fails only on nodes 2, 3. Check the network and the secrets there.".to_owned()],
            ),
            (
                &["cll"],
                vec!["Logins with e1 are failing on nodes 2, 3. Check its settings and its backend.".to_owned()],
            ),
            (
                &["www"],
                vec!["e1 works, but reports a problem. Check its backend.".to_owned()],
            ),
            (
                &["coo"],
                vec!["e1 is still connecting on nodes 2, 3. Wait a few seconds.".to_owned()],
            ),
        ] {
            // A local authenticator is never unreachable, and does not hide an isolated node.
            let mut rows = vec![row("local", false, "ccc")];
            rows.extend((1..).zip(external).map(|(at, on)| row(&format!("e{at}"), true, on)));
            assert_eq!(causes(&rows), expected, "{external:?}");
        }
        let local = causes(&[row("local", false, "cfc"), row("e1", true, "ccc")]);
        assert!(local[0].starts_with("local cannot be used on node 2."), "{local:?}");
    }

    #[test]
    fn there_is_one_finding_for_each_node_that_fails_and_one_for_a_backend_that_works() {
        let findings = |on| {
            let findings = check_backends(&[row("db", true, on)]).into_iter();
            findings
                .map(|finding| (finding.about.clone(), finding.severity()))
                .collect::<Vec<_>>()
        };
        assert_eq!(findings("ccs"), [("db".to_owned(), Severity::Ok)]);
        let expected = [("db on node 2", Severity::Failure), ("db on node 3", Severity::Warning)];
        assert_eq!(
            findings("cfo"),
            expected.map(|(about, severity)| (about.to_owned(), severity))
        );
    }
}
