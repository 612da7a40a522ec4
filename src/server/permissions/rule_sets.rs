//! Finds the rule sets of a client: those of its names, its groups and its namespace.

use portcullis_model::auth::{AclRule, ChainRules, RuleSetKey, RuleSetKind};

use super::client::{Client, StoreView};
use super::names::{NameForms, separators_of};

type FoundSet = (RuleSetKey, Vec<AclRule>);

struct SetFinder<'a> {
    client: &'a Client,
    view: StoreView<'a>,
    found: Vec<FoundSet>,
}

/// Returns the sets in the order in which they are checked.
pub(super) fn shared_rules(
    client: &Client,
    groups: &[String],
    chain: &ChainRules,
    view: StoreView<'_>,
) -> Vec<FoundSet> {
    let mut finder = SetFinder {
        client,
        view,
        found: Vec::new(),
    };
    let separators = separators_of(client, view);
    finder.add_client_ids(chain, &separators);
    finder.add_username(&separators);
    finder.add_groups(groups);
    finder.add(&client.namespace, RuleSetKind::Namespace, "");
    finder.found
}

/// The spellings of a user name that have the client's namespace in them.
pub(super) fn whole_usernames(client: &Client, view: StoreView<'_>) -> Vec<String> {
    let name = client.rule_name.as_deref().unwrap_or(&view.sent.username);
    if client.namespace.is_empty() || name.is_empty() {
        return Vec::new();
    }
    NameForms::of(name, client, &separators_of(client, view)).whole
}

impl SetFinder<'_> {
    /// An operator can name a tenant's client by its whole ID, without `--namespace`.
    fn add_client_ids(&mut self, chain: &ChainRules, separators: &[char]) {
        let client = self.client;
        let id = self.view.sent.client_id.as_str();
        if !client.namespace.is_empty() {
            let has_prefix = chain
                .client_id_prefix_of(&client.namespace)
                .is_some_and(|prefix| id.starts_with(&prefix));
            if has_prefix || NameForms::of(id, client, separators).short != id {
                self.add_whole_name(RuleSetKind::ClientId, id);
            }
        }
        self.add(&client.namespace, RuleSetKind::ClientId, id);

        // A login replaces an ID so that the client's own choice earns it nothing.
        let others = client.kept.facts().into_iter().flat_map(|facts| &facts.client_ids);
        for other in others.filter(|other| *other != id) {
            self.add_denials(RuleSetKind::ClientId, other);
        }
    }

    fn add_username(&mut self, separators: &[char]) {
        let client = self.client;
        let name = client.rule_name.as_deref().unwrap_or(&self.view.sent.username);
        if name.is_empty() {
            return;
        }
        for stored in client
            .kept
            .facts()
            .into_iter()
            .flat_map(|facts| &facts.stored_usernames)
        {
            self.add_denials(RuleSetKind::Username, stored);
        }
        let forms = NameForms::of(name, client, separators);
        for whole in &forms.whole {
            self.add_whole_name(RuleSetKind::Username, whole);
        }
        self.add(&client.namespace, RuleSetKind::Username, name);
        if forms.short != name {
            self.add(&client.namespace, RuleSetKind::Username, forms.short);
        }
    }

    /// A denial must not depend on an order that the operator cannot choose. So of such groups, those that only deny come first.
    fn add_groups(&mut self, groups: &[String]) {
        let client = self.client;
        for group in client.kept.facts().into_iter().flat_map(|facts| &facts.denying_groups) {
            self.add_denials(RuleSetKind::Group, group);
        }
        let find = |group: &String| self.find(&client.namespace, RuleSetKind::Group, group);
        let mut sets: Vec<_> = groups.iter().filter_map(find).collect();
        if sets.len() > 1 && self.has_unordered_groups() {
            sets.sort_by_key(|(_, acl)| acl.iter().any(AclRule::allows));
        }
        self.found.extend(sets);
    }

    fn has_unordered_groups(&self) -> bool {
        let chain = self.view.chains.named(&self.client.chain);
        chain.is_some_and(|chain| {
            chain
                .link(&self.client.authenticator)
                .is_some_and(|link| link.has_unordered_groups)
        })
    }

    fn add(&mut self, namespace: &str, kind: RuleSetKind, name: &str) {
        let set = self.find(namespace, kind, name);
        self.found.extend(set);
    }

    /// Such a set outlasts the deletion of the tenant, because its name can also be that of another client.
    fn add_whole_name(&mut self, kind: RuleSetKind, name: &str) {
        let store = self.view.store;
        let Some(set) = store.rule_set(&self.client.chain, "", kind, name) else {
            return;
        };
        let deletion = store.namespace_deletion(&self.client.namespace);
        if deletion.is_none_or(|deletion| deletion.precedes(&set)) {
            self.add("", kind, name);
        }
    }

    fn add_denials(&mut self, kind: RuleSetKind, name: &str) {
        if let Some((key, mut acl)) = self.find(&self.client.namespace, kind, name) {
            acl.retain(|rule| !rule.allows());
            self.found.push((key, acl));
        }
    }

    fn find(&self, namespace: &str, kind: RuleSetKind, name: &str) -> Option<FoundSet> {
        if name.is_empty() && kind != RuleSetKind::Namespace {
            return None;
        }
        let chain = &self.client.chain;
        let set = self.view.store.rule_set(chain, namespace, kind, name)?;
        let key = RuleSetKey {
            chain: chain.clone(),
            namespace: namespace.to_owned(),
            kind,
            name: name.to_owned(),
        };
        Some((key, set.acl))
    }
}
