//! Decides whether a client is cut off, and why. Such a client may use no topic, and its broker should disconnect it.

use portcullis_model::auth::{Ban, Credentials, NameKind, Reason, UserName, UserRecord};
use portcullis_store::BannedNames;

use super::client::{BackendRights, Client, Source, StoreView};

/// `user` is the result of [`Client::user`].
pub(super) fn cut_off(client: &Client, user: Option<&UserRecord>, view: StoreView<'_>) -> Option<Reason> {
    if ban_of(client, view).is_some() {
        return Some(Reason::Banned);
    }
    let own_reason = match &client.source {
        Source::User { .. } => user_reason(client, user, view),
        Source::Backend(rights) => backend_reason(client, rights, view),
        Source::NoLogin => None,
    };
    own_reason.or_else(|| is_in_deleted_namespace(client, view).then_some(Reason::NamespaceDeleted))
}

fn user_reason(client: &Client, user: Option<&UserRecord>, view: StoreView<'_>) -> Option<Reason> {
    let Some(user) = user else {
        return Some(Reason::UnknownUser);
    };
    if let Some(reason) = user.blocked(view.now) {
        return Some(reason);
    }
    let authenticator = view.store.authenticator_state(&client.chain, &client.authenticator);
    if !authenticator.is_some_and(|state| state.is_enabled) {
        return Some(Reason::Disabled);
    }
    let valid_from = view.store.valid_from(user)?;
    client.login.is_before(valid_from).then_some(Reason::CredentialExpired)
}

fn backend_reason(client: &Client, rights: &BackendRights, view: StoreView<'_>) -> Option<Reason> {
    // Only a guess from before the upgrade lacks its authenticator.
    if !client.authenticator.is_empty() {
        let authenticator = view.store.authenticator_state(&client.chain, &client.authenticator);
        let Some(state) = authenticator.filter(|state| state.is_enabled) else {
            return Some(Reason::Disabled);
        };
        if client.login.is_before(state.valid_from) {
            return Some(Reason::CredentialExpired);
        }
    }
    if has_got_user(client, view) {
        return Some(Reason::CredentialExpired);
    }
    // Without its own rights the client would have the rules of the chain, which can allow more.
    let has_own_rights = !rights.acl.is_empty() || !rights.attributes.is_empty() || client.rule_name.is_some();
    (has_own_rights && rights.has_expired(view.now)).then_some(Reason::TokenExpired)
}

/// Whether a certificate that has logged in without a user has one now. Only a new login can find out what that user allows it.
fn has_got_user(client: &Client, view: StoreView<'_>) -> bool {
    let Some(rule_name) = &client.rule_name else {
        return false;
    };
    let exists = |namespace, user_id| {
        let owner = UserName { namespace, user_id }.owner(&client.authenticator);
        view.store.connected_user(&client.chain, &owner, user_id).is_some()
    };
    exists(&client.namespace, rule_name) || exists("", &client.subject)
}

/// Whether the client's namespace, or the one that its broker names, was deleted since its login. A namespace that is still deleted also
/// refuses new clients, except the users without a namespace that a login falls back to.
pub(crate) fn is_in_deleted_namespace(client: &Client, view: StoreView<'_>) -> bool {
    let is_user = matches!(client.source, Source::User { .. });
    let is_deleted = |namespace: &str| {
        let deletion = view.store.namespace_deletion(namespace);
        deletion
            .is_some_and(|deletion| client.login.is_before(deletion.moment) || !is_user && !deletion.is_created_again)
    };
    let namespaces = [&client.namespace, &view.sent.namespace.name];
    namespaces.into_iter().any(|name| !name.is_empty() && is_deleted(name))
}

/// A ban of the names that the client has sent, or of those that its login has proved.
pub(crate) fn ban_of(client: &Client, view: StoreView<'_>) -> Option<Ban> {
    if !view.store.has_bans() {
        return None;
    }
    let in_own_namespace = BannedNames {
        namespace: &client.namespace,
        ..sent_names(view.sent)
    };
    let ban_of_names = |names| view.store.ban_of(names, view.now);
    let ban_of_proven = |name: &str, id_type| {
        let names = BannedNames {
            namespace: &client.namespace,
            username: name,
            client_id: if id_type == NameKind::ClientId { name } else { "" },
            address: "",
        };
        view.store.ban_of(names, view.now)
    };
    let ban_of_source = || match &client.source {
        Source::User {
            user_id,
            id_type,
            separator,
        } => ban_of_proven(user_id, *id_type).or_else(|| {
            let separator = separator.as_ref()?;
            let full_name = format!("{}{separator}{user_id}", client.namespace);
            ban_of_proven(&full_name, *id_type)
        }),
        Source::Backend(_) | Source::NoLogin => ban_of_proven(client.rule_name.as_deref()?, NameKind::Username),
    };
    ban_of_names(sent_names(view.sent))
        .or_else(|| ban_of_names(in_own_namespace))
        .or_else(|| ban_of_proven(&client.subject, NameKind::Username))
        .or_else(ban_of_source)
}

pub(crate) fn sent_names(sent: &Credentials) -> BannedNames<'_> {
    BannedNames {
        namespace: &sent.namespace.name,
        username: &sent.username,
        client_id: &sent.client_id,
        address: &sent.peer_host,
    }
}
