//! Decides whether a client is cut off, and why. Such a client may use no topic, and its broker should disconnect it.

use std::time::Duration;

use portcullis_model::auth::{NoAuthenticator, Reason, UserDirectory as _, UserName, UserRecord};

use super::client::{BackendRights, Client, Source, StoreView};
use super::facts::KeptLogin;
use super::names::ban_of;

/// The node of a question can have a slower clock than that of the login.
const CLOCK_MARGIN: Duration = Duration::from_secs(60);

/// `user` is the result of [`Client::user`].
pub(super) fn cut_off(client: &Client, user: Option<&UserRecord>, view: StoreView<'_>) -> Option<Reason> {
    if ban_of(client, view).is_some() {
        return Some(Reason::Banned);
    }
    let own_reason = match &client.source {
        Source::User { .. } => user_reason(client, user, view),
        Source::Backend(rights) => backend_reason(client, rights, view),
        Source::NoLogin => has_lost_open_chain(client, view).then_some(Reason::CredentialExpired),
    };
    own_reason
        .or_else(|| end_reason(client, view))
        .or_else(|| was_admitted_early(client, view).then_some(Reason::CredentialExpired))
        .or_else(|| is_in_deleted_namespace(client, view).then_some(Reason::NamespaceDeleted))
}

fn end_reason(client: &Client, view: StoreView<'_>) -> Option<Reason> {
    if view.now < client.ends_at()? {
        return None;
    }
    match client.source {
        Source::User { .. } => Some(Reason::CredentialExpired),
        Source::Backend(_) | Source::NoLogin => Some(Reason::TokenExpired),
    }
}

/// Whether a fast clock has admitted a token or a certificate that is not valid yet.
fn was_admitted_early(client: &Client, view: StoreView<'_>) -> bool {
    let start = client.kept.facts().and_then(|facts| facts.starts_at);
    start.is_some_and(|start| view.now.plus(CLOCK_MARGIN) < start)
}

/// Whether a chain without an enabled authenticator has admitted the client, and a new login would no longer be admitted so.
fn has_lost_open_chain(client: &Client, view: StoreView<'_>) -> bool {
    if client.kept == KeptLogin::Nothing {
        return false;
    }
    let own = view.chains.named(&client.chain);
    let of_listener = view.chains.named(&view.sent.listener);
    view.store.settings().no_authenticator == NoAuthenticator::Deny
        || own.into_iter().chain(of_listener).any(|chain| chain.has_enabled_link())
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
    // This concerns a token with `disconnect_after_expire = false`, whose login has no end. Without its own rights the client would
    // have the rules of the chain, which can allow more.
    (client.has_own_rights() && rights.has_expired(view.now)).then_some(Reason::TokenExpired)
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
    let can_be_at_centre = view.store.lacks_users(&client.chain, &client.authenticator);
    can_be_at_centre || exists(&client.namespace, rule_name) || exists("", &client.subject)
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
