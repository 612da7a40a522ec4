//! Writes the grant of a login, if the guess from its names would be wrong.

use portcullis_model::auth::{
    AclRule, AuthenticatorKey, ClientNames, Credentials, Feature, GROUPS_ATTRIBUTE, Link, NAMESPACE_ATTRIBUTE,
    RequestedNamespace, UserName,
};

use super::grants::{GrantOrigin, GrantedClient, GrantedRights};
use crate::permissions::client::StoreView;
use crate::permissions::memory::{LoginMemory, NewLogin};

/// Remembers a login under all names that its broker may use later.
pub(crate) fn remember(memory: &LoginMemory, login: NewLogin<'_>, view: StoreView<'_>) {
    let granted = granted_client(login, view);
    for namespace in later_namespaces(login, view.sent) {
        for names in later_names(login, view.sent) {
            let later = Credentials {
                listener: view.sent.listener.clone(),
                username: names.username.to_owned(),
                client_id: names.client_id.to_owned(),
                namespace: namespace.clone(),
                ..Credentials::default()
            };
            let has_grant = memory
                .grants
                .get(&later.listener, names, &namespace.name, view.now)
                .is_some();
            if has_grant || !is_guessed(memory, login, &granted, StoreView { sent: &later, ..view }) {
                memory
                    .grants
                    .insert(&later.listener, names, &namespace.name, &granted, view.now);
            }
        }
    }
}

fn later_names<'a>(login: NewLogin<'a>, sent: &'a Credentials) -> Vec<ClientNames<'a>> {
    let identity = login.allowed.identity;
    let mut all = vec![sent.names()];
    if !identity.client_id_override.is_empty() {
        all.push(ClientNames {
            client_id: &identity.client_id_override,
            ..sent.names()
        });
    }
    if sent.username.is_empty()
        && let Some(username) = identity.proven_username()
    {
        all.push(ClientNames {
            username,
            ..sent.names()
        });
    }
    all
}

fn later_namespaces(login: NewLogin<'_>, sent: &Credentials) -> Vec<RequestedNamespace> {
    let identity = login.allowed.identity;
    let mut all = vec![sent.namespace.clone()];
    if sent.namespace.is_from_key {
        return all;
    }
    if let Some(name) = identity
        .client_attrs
        .get(NAMESPACE_ATTRIBUTE)
        .filter(|name| **name != sent.namespace.name)
    {
        all.push(RequestedNamespace {
            name: name.clone(),
            is_from_key: false,
        });
    }
    // Callers of release 0.1.0 send `client_attrs.tns` with a login, but nothing with an authorization.
    if !sent.namespace.name.is_empty() && identity.user.as_ref().is_none_or(|user| user.namespace.is_empty()) {
        all.push(RequestedNamespace::default());
    }
    all
}

fn granted_client(login: NewLogin<'_>, view: StoreView<'_>) -> GrantedClient {
    let identity = login.allowed.identity;
    if let Some(user) = &identity.user {
        return GrantedClient::User {
            authenticator: login.allowed.authenticator.to_owned(),
            namespace: user.namespace.clone(),
            user_id: user.user_id.clone(),
        };
    }
    let mut rights = GrantedRights {
        is_superuser: identity.is_superuser,
        acl: identity.acl.clone(),
        expires_at: identity.rules_end(),
        ..GrantedRights::default()
    };
    if view.store.has(Feature::Fleets) {
        if has_needed_attributes(login, view) {
            rights.attributes.clone_from(&identity.client_attrs);
        }
        rights.subject = identity
            .subject
            .clone()
            .filter(|subject| *subject != view.sent.username);
        rights.username = identity
            .rule_name()
            .filter(|name| *name != view.sent.username)
            .map(str::to_owned);
    }
    // Without rights of its own, a client has nothing to lose when its authenticator goes.
    rights.origin = rights.has_any().then(|| GrantOrigin {
        authenticator: AuthenticatorKey {
            chain: login.chain.name.clone(),
            id: login.allowed.authenticator.to_owned(),
        },
        revision: login.allowed.revision,
    });
    GrantedClient::Backend(rights)
}

/// Most clients have attributes that no rule needs, and those cost no grant.
fn has_needed_attributes(login: NewLogin<'_>, view: StoreView<'_>) -> bool {
    let identity = login.allowed.identity;
    let chain_rules = view.store.chain_rules(&login.chain.name);
    let has = |name: &str| identity.client_attrs.contains_key(name);
    view.store.has_rule_sets()
        || has(GROUPS_ATTRIBUTE)
        || has(NAMESPACE_ATTRIBUTE)
        || identity
            .acl
            .iter()
            .chain(&chain_rules.acl)
            .any(AclRule::uses_attributes)
}

/// Whether the guess from the names in `view` finds this client without a grant.
fn is_guessed(memory: &LoginMemory, login: NewLogin<'_>, granted: &GrantedClient, view: StoreView<'_>) -> bool {
    let chain = login.chain;
    let locate = |link: &Link| {
        if !link.enabled {
            return None;
        }
        let users = link.users?;
        let name = users.id_type.pick(view.sent.names());
        Some(users.locate(view.store, &chain.name, &link.id, &view.sent.namespace, name))
    };
    let has_user =
        |link: &Link| locate(link).is_some_and(|name| name.find(view.store, &chain.name, &link.id).is_some());
    match granted {
        GrantedClient::User {
            authenticator,
            namespace,
            user_id,
        } => {
            let own = UserName { namespace, user_id };
            let first = chain
                .links
                .iter()
                .find(|link| link.id == *authenticator || has_user(link));
            let Some((link, users)) = first.and_then(|link| Some((link, link.users?))) else {
                return false;
            };
            // A fallback ends when the claimed namespace gets its first user.
            let claimed = users.claimed(&view.sent.namespace, users.id_type.pick(view.sent.names()));
            link.id == *authenticator && locate(link) == Some(own) && claimed == own
        }
        GrantedClient::Backend(rights) => {
            !rights.has_any() && !chain.links.iter().any(has_user) && memory.removals.of_names(chain, view).is_empty()
        }
        GrantedClient::Revoked => false,
    }
}
