//! Who a client can be if the node has only its names: it has not logged in here, or its login is forgotten.

use portcullis_model::auth::{Link, NameProof, Reason, UserDirectory as _, UserKind, UserName, namespace_error};
use portcullis_store::Store;

use super::client::{BackendRights, Client, LoginTime, Source};
use super::client_ids::Tenant;
use super::least::Candidate;
use super::memory::LoginMemory;
use super::proof::LoginProof;
use super::question::{Asker, Question};
use super::removals::RemovedName;

/// Every built-in user that can have these names, and a client without rules of its own if a token or a backend can have admitted it.
pub(super) fn possible_clients(memory: &LoginMemory, question: Question<'_>) -> Vec<Candidate> {
    let known_authenticator = &question.past.authenticator;
    let is_possible = |id: &str| known_authenticator.is_empty() || id == known_authenticator;
    let links = || question.chain.links.iter().filter(|link| is_possible(&link.id));
    let mut candidates: Vec<_> = links()
        .flat_map(|link| users_at(link, question))
        .map(unproven)
        .collect();
    let has_users = !candidates.is_empty();
    let lacks_claimed_user = |link: &Link| {
        let claimed = names_at(link, question).into_iter().next();
        claimed.is_some_and(|name| existing_user(link, name, question).is_none())
    };
    if links().any(|link| can_be_user_of_centre(link, question) && lacks_claimed_user(link)) {
        return vec![Candidate::refused(question, Reason::LoginForgotten)];
    }

    let removed = removed_users(memory, question);
    if removed.iter().any(|name| is_possible(name.owner.authenticator_id())) {
        candidates.push(Candidate::refused(question, Reason::UnknownUser));
    }
    let needs_user = |link: &Link| link.users.is_some_and(|users| !users.is_optional);
    if known_authenticator.is_empty() {
        candidates.extend(anonymous_links(question).map(|link| client_of_backend(&link.id, question)));
        if (!has_users && memory.removals.has_lost_authenticator(question))
            || may_have_lost_anonymous_login(memory, question)
        {
            candidates.push(Candidate::refused(question, Reason::CredentialExpired));
        } else if !has_users
            || !links().all(|link| needs_user(link) || link.anonymous.is_some())
            || memory
                .removals
                .has_lately_deleted_authenticator(question.chain, question.view)
        {
            candidates.push(Candidate::without_login(question));
        }
    } else if !has_users && links().any(needs_user) {
        candidates.push(Candidate::refused(question, Reason::UnknownUser));
    } else if !has_users {
        candidates.push(client_of_backend(known_authenticator, question));
    }
    candidates
}

/// The first built-in user with these names, for a caller that vouches for them.
pub(super) fn vouched_client(memory: &LoginMemory, question: Question<'_>) -> Candidate {
    let links = || question.chain.links.iter();
    // The user of a disabled authenticator is cut off. Without it, the client would get the rules of the chain.
    let enabled_first = links()
        .filter(|link| link.enabled)
        .chain(links().filter(|link| !link.enabled));
    let mut user = None;
    for link in enabled_first {
        user = located_user(link, question);
        if user.is_some() {
            break;
        }
        if can_be_user_of_centre(link, question) {
            return Candidate::refused(question, Reason::UnknownUser);
        }
    }
    let removed = removed_users(memory, question);
    match user {
        // The last user of a namespace is deleted, and its name now falls back to a user without one.
        Some(user) if user.namespace.is_empty() && removed.iter().any(|name| !name.owner.namespace().is_empty()) => {
            Candidate::refused(question, Reason::UnknownUser)
        }
        Some(user) => user.into(),
        None if removed.is_empty() => match anonymous_links(question).find(|link| link.enabled) {
            Some(link) => client_of_backend(&link.id, question),
            None => Candidate::without_login(question),
        },
        None => Candidate::refused(question, Reason::UnknownUser),
    }
}

/// Whether this is a site, and the names can mean a user of this authenticator that is outside its scope.
fn can_be_user_of_centre(link: &Link, question: Question<'_>) -> bool {
    let view = question.view;
    let has_name = link
        .users
        .is_some_and(|users| !users.id_type.pick(view.sent.names()).is_empty());
    has_name && view.store.lacks_users(&question.chain.name, &link.id)
}

/// Whether the name can be that of a certificate without a user, and has another namespace in front than the caller names. Its login
/// would be refused, but a broker can admit a certificate by itself.
pub(super) fn is_certificate_of_other_namespace(question: Question<'_>) -> bool {
    let sent = question.view.sent;
    let names_other_namespace = |link: &Link| {
        let separator = link
            .users
            .filter(|users| users.is_optional)
            .and_then(|users| users.separator);
        let parts = separator.and_then(|separator| sent.username.split_once(separator));
        parts.is_some_and(|(prefix, _)| prefix != sent.namespace.name && namespace_error(prefix).is_none())
    };
    let links = &question.chain.links;
    !sent.namespace.name.is_empty()
        && links.iter().any(names_other_namespace)
        && links.iter().all(|link| users_at(link, question).is_empty())
}

/// Whether the login of this user would be refused for its client ID. A broker can admit a certificate without a login, and
/// go-auth a password from its cache.
pub(super) fn has_foreign_client_id(client: &Client, question: Question<'_>) -> bool {
    if question.asker == Asker::Service || !matches!(client.source, Source::User { .. }) {
        return false;
    }
    if question.asker == Asker::Broker && is_tied_to_other_client_id(client, question) {
        return true;
    }
    let tenant = Tenant {
        store: question.view.store,
        chain: &client.chain,
        namespace: &client.namespace,
    };
    tenant
        .client_id_error_in(&question.view.sent.client_id, question.chain)
        .is_some()
}

/// Not every question of a broker has the client ID, so a missing one proves nothing.
fn is_tied_to_other_client_id(client: &Client, question: Question<'_>) -> bool {
    let sent = question.view.sent;
    let users = question.chain.link(&client.authenticator).and_then(|link| link.users);
    let (Some(users), Some(user)) = (users, client.user(question.view.store)) else {
        return false;
    };
    let required = users.required_client_id(&user.client_id, &sent.username);
    !required.is_empty() && !sent.client_id.is_empty() && required != sent.client_id
}

/// The user that a login with these names would find at this authenticator now.
pub(crate) fn located_user(link: &Link, question: Question<'_>) -> Option<Client> {
    let users = link.users?;
    let view = question.view;
    let name = users.id_type.pick(view.sent.names());
    let located = users.locate(view.store, &question.chain.name, &link.id, &view.sent.namespace, name);
    existing_user(link, located, question)
}

fn users_at(link: &Link, question: Question<'_>) -> Vec<Client> {
    let names = names_at(link, question).into_iter();
    names.filter_map(|name| existing_user(link, name, question)).collect()
}

/// The user that the names claim, and the one without a namespace that an earlier login can have fallen back to.
fn names_at<'a>(link: &Link, question: Question<'a>) -> Vec<UserName<'a>> {
    let Some(users) = link.users else {
        return Vec::new();
    };
    let sent = question.view.sent;
    let past = question.past;
    // The name that SCRAM has proved can differ from the one that the client has sent.
    let is_proven = users.kind == UserKind::Scram && !past.subject.is_empty();
    let name = if is_proven {
        &past.subject
    } else {
        users.id_type.pick(sent.names())
    };
    let claimed = users.claimed(&sent.namespace, name);
    let fallback = UserName {
        namespace: "",
        user_id: name,
    };
    let may_fall_back = !claimed.namespace.is_empty() && !sent.namespace.is_from_key;
    std::iter::once(claimed)
        .chain(may_fall_back.then_some(fallback))
        .collect()
}

pub(crate) fn existing_user(link: &Link, name: UserName<'_>, question: Question<'_>) -> Option<Client> {
    let client = Client {
        login: question.past.time(),
        subject: question.past.subject.clone(),
        ..Client::of_user(&question.chain.name, &link.id, link.users?, name)
    };
    let exists = client.user(question.view.store).is_some();
    exists.then_some(client)
}

/// A broker can have admitted a client by itself, before its users moved here. Creating the user must not disconnect that client, so its
/// connection counts from then on. That does not apply if an earlier user of this name was revoked meanwhile.
pub(super) fn spare_if_older_than_its_user(client: &mut Client, memory: &LoginMemory, store: &Store) {
    let LoginTime::Time(connected_at) = client.login else {
        return;
    };
    let valid_from = client.user(store).and_then(|user| store.valid_from(&user));
    if let Some(valid_from) = valid_from
        && !memory.removals.has_revoked_user(client, store)
    {
        client.login = LoginTime::Time(connected_at.max(valid_from.at));
    }
}

/// A deleted authenticator can have been the anonymous one, whose clients must not get the rules of the chain now.
fn may_have_lost_anonymous_login(memory: &LoginMemory, question: Question<'_>) -> bool {
    question.view.sent.username.is_empty()
        && question.past.time() == LoginTime::Unknown
        && memory
            .removals
            .has_lately_deleted_authenticator(question.chain, question.view)
}

/// The authenticators that can have admitted the client as an anonymous one.
fn anonymous_links(question: Question<'_>) -> impl Iterator<Item = &Link> {
    let has_no_name = question.view.sent.username.is_empty();
    question
        .chain
        .links
        .iter()
        .filter(move |link| has_no_name && link.anonymous.is_some())
}

fn unproven(client: Client) -> Candidate {
    Candidate {
        is_unproven: true,
        ..client.into()
    }
}

fn client_of_backend(authenticator: &str, question: Question<'_>) -> Candidate {
    let mut candidate = Candidate::without_login(question);
    authenticator.clone_into(&mut candidate.client.authenticator);
    let link = question.chain.link(authenticator);
    candidate.client.source = Source::Backend(BackendRights {
        proof: LoginProof {
            name: link.map_or(NameProof::Subject, Link::name_proof),
            lacks_subject: false,
        },
        ..BackendRights::default()
    });
    candidate
}

/// The users with these names that were deleted lately, and that do not exist again.
fn removed_users(memory: &LoginMemory, question: Question<'_>) -> Vec<RemovedName> {
    let store = question.view.store;
    let mut removed = memory.removals.of_names(question.chain, question.view);
    removed.retain(|name| {
        store
            .connected_user(name.owner.chain(), name.owner.stored_id(), &name.user_id)
            .is_none()
    });
    removed
}
