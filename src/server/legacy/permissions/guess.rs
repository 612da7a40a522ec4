//! Guesses who a client is: the one in the grant for its names, or else the first built-in user with its name.

use std::time::Duration;

use portcullis_model::auth::{Feature, NAMESPACE_ATTRIBUTE, Reason, UserName};

use super::grants::{GrantOrigin, GrantedClient, GrantedRights};
use crate::permissions::client::{BackendRights, Client, Source, StoreView};
use crate::permissions::forgotten::{existing_user, located_user};
use crate::permissions::least::Candidate;
use crate::permissions::memory::LoginMemory;
use crate::permissions::question::Question;

/// How long the guess stays in force after `cluster finalise`.
const GUESS_AFTER_UPGRADE: Duration = Duration::from_secs(7 * 24 * 3600);

pub(crate) fn is_guess_in_force(view: StoreView<'_>) -> bool {
    let upgrade = view.store.upgraded_to_tickets();
    !view.store.has(Feature::Tickets) || upgrade.is_some_and(|upgrade| view.now < upgrade.at.plus(GUESS_AFTER_UPGRADE))
}

pub(crate) fn guess(memory: &LoginMemory, question: Question<'_>) -> Candidate {
    if let Some(granted) = granted(memory, question) {
        return granted;
    }
    let mut enabled = question.chain.links.iter().filter(|link| link.enabled);
    let user = enabled.find_map(|link| located_user(link, question));
    let removed = memory.removals.of_names(question.chain, question.view);
    let is_removed = match &user {
        None => !removed.is_empty(),
        // The last user of a namespace is deleted, and its name now falls back to a user without one.
        Some(user) => user.namespace.is_empty() && removed.iter().any(|name| !name.owner.namespace().is_empty()),
    };
    let mut candidate = user.map_or_else(|| Candidate::without_login(question), Candidate::from);
    candidate.refusal = is_removed.then_some(Reason::UnknownUser);
    unless_revoked(candidate, memory, question)
}

/// The client in the grant for these names, if there is one.
pub(crate) fn granted(memory: &LoginMemory, question: Question<'_>) -> Option<Candidate> {
    let sent = question.view.sent;
    let granted = memory
        .grants
        .get(&sent.listener, sent.names(), &sent.namespace.name, question.view.now)?;
    let candidate = match granted {
        GrantedClient::Revoked => Candidate::refused(question, Reason::UnknownUser),
        GrantedClient::User {
            authenticator,
            namespace,
            user_id,
        } => {
            let name = UserName {
                namespace: &namespace,
                user_id: &user_id,
            };
            let link = question.chain.link(&authenticator).filter(|link| link.enabled);
            let user = link.and_then(|link| existing_user(link, name, question));
            user.map_or_else(|| Candidate::refused(question, Reason::UnknownUser), Candidate::from)
        }
        GrantedClient::Backend(mut rights) => {
            let origin = rights.origin.take();
            let mut candidate = Candidate::from(client_with(rights, question));
            if let Some(origin) = origin {
                candidate.refusal = (!is_in_use(&origin, memory, question.view)).then_some(Reason::Disabled);
                return Some(candidate);
            }
            candidate
        }
    };
    Some(unless_revoked(candidate, memory, question))
}

fn client_with(rights: GrantedRights, question: Question<'_>) -> Client {
    let mut client = Candidate::without_login(question).client;
    if let Some(namespace) = rights.attributes.get(NAMESPACE_ATTRIBUTE) {
        client.namespace.clone_from(namespace);
    }
    if let Some(subject) = rights.subject {
        client.subject = subject;
    }
    client.rule_name = rights.username;
    client.source = Source::Backend(BackendRights {
        is_superuser: rights.is_superuser,
        acl: rights.acl,
        attributes: rights.attributes,
        expires_at: rights.expires_at,
        ..BackendRights::default()
    });
    client
}

/// Whether the authenticator of a grant still exists and is enabled. Its listener can have got another chain since.
fn is_in_use(origin: &GrantOrigin, memory: &LoginMemory, view: StoreView<'_>) -> bool {
    let authenticator = &origin.authenticator;
    let state = view.store.authenticator_state(&authenticator.chain, &authenticator.id);
    state.is_some_and(|state| state.is_enabled)
        && !memory
            .removals
            .was_deleted_after(view.store, authenticator, origin.revision)
}

/// Cuts off a client whose credential was revoked after its login, even if it can log in again.
fn unless_revoked(mut candidate: Candidate, memory: &LoginMemory, question: Question<'_>) -> Candidate {
    let is_revoked = match candidate.client.source {
        Source::User { .. } => memory.removals.has_revoked_user(&candidate.client, question.view.store),
        Source::Backend(_) | Source::NoLogin => memory.removals.has_lost_authenticator(question),
    };
    if is_revoked && candidate.refusal.is_none() {
        candidate.refusal = Some(Reason::CredentialExpired);
    }
    candidate
}
