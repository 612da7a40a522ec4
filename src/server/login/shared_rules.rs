//! Adds to the own rules of a client those that it shares with others: of its names, its groups, its namespace and its chain.

use crate::auth::{ClientIdentity, ClientNames, ClientRules, RequestedNamespace, RuleSetKey, RuleSetKind};
use crate::store::Store;

/// The rules of a client that has just logged in.
pub(crate) fn rules_at_login(
    store: &Store,
    chain: &str,
    names: ClientNames<'_>,
    requested: &RequestedNamespace,
    identity: &ClientIdentity,
) -> ClientRules {
    let username = match &identity.user {
        Some(user) => name_in_rules(names, &user.namespace, &user.user_id, identity.is_named_by_subject),
        None => identity.subject.clone().filter(|_| identity.is_named_by_subject),
    };
    let mut rules = ClientRules {
        is_superuser: identity.is_superuser,
        own: identity.acl.clone(),
        namespace: identity.namespace(requested).to_owned(),
        attributes: identity.client_attrs.clone(),
        username,
        chain: store.chain_rules(chain),
        ..ClientRules::default()
    };
    add_shared(store, chain, names, &identity.groups(), &mut rules);
    rules
}

/// The ID of a built-in user, if rules take it instead of the user name that the client has sent.
pub(super) fn name_in_rules(
    names: ClientNames<'_>,
    namespace: &str,
    user_id: &str,
    has_certificate: bool,
) -> Option<String> {
    (has_certificate || !namespace.is_empty() && names.username.ends_with(user_id)).then(|| user_id.to_owned())
}

pub(super) fn add_shared(
    store: &Store,
    chain: &str,
    names: ClientNames<'_>,
    groups: &[String],
    rules: &mut ClientRules,
) {
    if !store.has_rule_sets() {
        return;
    }
    let username = rules.username.as_deref().unwrap_or(names.username);
    let own = [
        (RuleSetKind::ClientId, names.client_id),
        (RuleSetKind::Username, username),
    ];
    let named = own
        .into_iter()
        .chain(groups.iter().map(|group| (RuleSetKind::Group, group.as_str())))
        .filter(|(_, name)| !name.is_empty());
    for (kind, name) in named.chain([(RuleSetKind::Namespace, "")]) {
        if let Some(set) = store.rule_set(chain, &rules.namespace, kind, name) {
            rules.shared.push((
                RuleSetKey {
                    chain: chain.to_owned(),
                    namespace: rules.namespace.clone(),
                    kind,
                    name: name.to_owned(),
                },
                set.acl,
            ));
        }
    }
}
