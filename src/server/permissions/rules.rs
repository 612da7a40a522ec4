//! Collects the rules of a client: its own, then those of its names, its groups, its namespace and its chain.

use std::sync::Arc;

use portcullis_model::auth::{
    ANONYMOUS, AnonymousRights, ClientRules, LiveChains, NAMESPACE_ATTRIBUTE, Reason, RuleSetKey, RuleSetKind,
    UserRecord, groups_in,
};

use super::client::{AllowedLogin, Client, Source, StoreView};

/// `user` is the result of [`Client::user`]. The result does not say whether the client is cut off.
pub(super) fn rules_of(
    client: &Client,
    user: Option<UserRecord>,
    chains: &LiveChains,
    view: StoreView<'_>,
) -> ClientRules {
    let mut rules = ClientRules {
        chain: view.store.chain_rules(&client.chain),
        namespace: client.namespace.clone(),
        username: client.rule_name.clone(),
        sources: chains.source_steps(&client.chain, client.proven_name(view.sent), &view.sent.username),
        ..ClientRules::default()
    };
    let mut groups = Vec::new();
    if let Some(user) = user {
        rules.is_superuser = user.is_superuser;
        rules.own = user.acl;
        rules.attributes = user.attributes;
        groups = user.groups;
        if !client.namespace.is_empty() {
            rules
                .attributes
                .insert(NAMESPACE_ATTRIBUTE.to_owned(), client.namespace.clone());
        }
    } else if client.is_anonymous() {
        groups.push(ANONYMOUS.to_owned());
    } else if let Source::Backend(rights) = &client.source {
        rules.is_superuser = rights.is_superuser && !rights.has_expired(view.now);
        rules.own.clone_from(&rights.acl);
        rules.attributes.clone_from(&rights.attributes);
        groups = groups_in(&rights.attributes);
    }
    if view.store.has_rule_sets() {
        add_shared(client, &groups, view, &mut rules);
    }
    if client.is_anonymous() && anonymous_rights(client, chains) != Some(AnonymousRights::AllRules) {
        rules.shared.retain(|(key, _)| key.kind == RuleSetKind::Group);
        rules.sources.clear();
        rules.chain = Arc::default();
    }
    rules
}

/// The rules of a client that has just logged in.
pub(crate) fn rules_at_login(login: AllowedLogin<'_>, chains: &LiveChains, view: StoreView<'_>) -> ClientRules {
    let client = Client::of_login(login, view.sent);
    let user = client.user(view.store);
    let is_deleted = login.identity.user.is_some() && user.is_none();
    let mut rules = rules_of(&client, user, chains, view);
    rules.blocked = is_deleted.then_some(Reason::UnknownUser);
    rules
}

fn anonymous_rights(client: &Client, chains: &LiveChains) -> Option<AnonymousRights> {
    chains.named(&client.chain)?.link(&client.authenticator)?.anonymous
}

fn add_shared(client: &Client, groups: &[String], view: StoreView<'_>, rules: &mut ClientRules) {
    let username = client.rule_name.as_deref().unwrap_or(&view.sent.username);
    let names = [
        (RuleSetKind::ClientId, view.sent.client_id.as_str()),
        (RuleSetKind::Username, username),
    ];
    let groups = groups.iter().map(|group| (RuleSetKind::Group, group.as_str()));
    let named = names.into_iter().chain(groups).filter(|(_, name)| !name.is_empty());
    for (kind, name) in named.chain([(RuleSetKind::Namespace, "")]) {
        if let Some(set) = view.store.rule_set(&client.chain, &client.namespace, kind, name) {
            let key = RuleSetKey {
                chain: client.chain.clone(),
                namespace: client.namespace.clone(),
                kind,
                name: name.to_owned(),
            };
            rules.shared.push((key, set.acl));
        }
    }
}
