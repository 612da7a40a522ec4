//! Collects the rules of a client: its own, then those of its names, its groups, its namespace and its chain.

use std::sync::Arc;

use portcullis_model::auth::{
    ANONYMOUS, AnonymousRights, ClientRules, ConnectionValues, Feature, LiveChains, NAMESPACE_ATTRIBUTE, Reason,
    RuleSetKind, UserRecord, groups_in,
};

use super::client::{AllowedLogin, Client, Source, StoreView};
use super::facts::KeptLogin;
use super::rule_sets::{shared_rules, whole_usernames};

/// `user` is the result of [`Client::user`]. The result does not say whether the client is cut off.
pub(super) fn rules_of(client: &Client, user: Option<UserRecord>, view: StoreView<'_>) -> ClientRules {
    let mut rules = ClientRules {
        chain: view.store.chain_rules(&client.chain),
        namespace: client.namespace.clone(),
        username: client.rule_name.clone(),
        sources: view
            .chains
            .source_steps(&client.chain, client.proven_name(view.sent), &view.sent.username),
        ..ClientRules::default()
    };
    rules.is_confined =
        !client.namespace.is_empty() && !rules.chain.shares_tenant_topics && view.store.has(Feature::TenantTopics);
    if !rules.sources.is_empty() {
        rules.connection = connection_of(client, view);
        rules.whole_usernames = whole_usernames(client, view);
    }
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
        rules.shared = shared_rules(client, &groups, &rules.chain, view);
    }
    rules.groups = groups;
    // EMQX's scripts turn its built-in rules off. They know no groups, so these stay in force.
    if view.chains.skips_stored_rules(&client.chain) {
        rules.shared.retain(|(key, _)| key.kind == RuleSetKind::Group);
        Arc::make_mut(&mut rules.chain).acl.clear();
    }
    if client.is_anonymous() && anonymous_rights(client, view.chains) != Some(AnonymousRights::AllRules) {
        rules.shared.retain(|(key, _)| key.kind == RuleSetKind::Group);
        rules.sources.clear();
        rules.chain = Arc::default();
    }
    rules
}

/// The rules of a client that has just logged in.
pub(crate) fn rules_at_login(login: AllowedLogin<'_>, view: StoreView<'_>) -> ClientRules {
    let client = Client::of_login(login, view.sent);
    let user = client.user(view.store);
    let is_deleted = login.identity.user.is_some() && user.is_none();
    let mut rules = rules_of(&client, user, view);
    rules.blocked = is_deleted.then_some(Reason::UnknownUser);
    rules
}

fn anonymous_rights(client: &Client, chains: &LiveChains) -> Option<AnonymousRights> {
    chains.named(&client.chain)?.link(&client.authenticator)?.anonymous
}

/// A value that the question lacks is that of the login. Without a login it is unknown.
fn connection_of(client: &Client, view: StoreView<'_>) -> ConnectionValues {
    match &client.kept {
        KeptLogin::Whole(facts) => facts.connection.updated_by(view.sent),
        // Older nodes still issue such tickets, and take each missing value for empty.
        KeptLogin::WithoutFacts if !view.store.has(Feature::ConnectionValues) => ConnectionValues::of_login(view.sent),
        KeptLogin::WithoutFacts | KeptLogin::Nothing => ConnectionValues::default().updated_by(view.sent),
    }
}
