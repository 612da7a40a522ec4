//! Finds the rules of a client that has logged in earlier, for brokers that ask without the password.

use std::sync::Arc;

use sha2::{Digest as _, Sha256};

use super::grants::GrantOrigin;
use super::removals::RemovalIndex;
use super::service::LoginService;
use crate::auth::{
    AuthenticatorKey, CacheTag, Chain, ClientIdentity, ClientNames, ClientRules, Grant, Link, Reason, Timestamp,
    UserDirectory as _, UserIdType, UserRecord,
};

/// Where the rules of a listener's clients are found.
pub(super) struct RuleSources<'a> {
    login: &'a LoginService,
    listener: &'a str,
    chain: &'a Chain,
    now: Timestamp,
}

impl LoginService {
    pub(super) fn rule_sources<'a>(&'a self, listener: &'a str, chain: &'a Chain) -> RuleSources<'a> {
        RuleSources {
            login: self,
            listener,
            chain,
            now: self.clock.now(),
        }
    }
}

impl RuleSources<'_> {
    /// The rules from the client's last login, or else those of the first built-in user with its name. `ignores_expiry` applies
    /// only to the rules from a login.
    pub(super) fn find(&self, names: ClientNames<'_>, ignores_expiry: bool) -> ClientRules {
        let mut rules = ClientRules {
            chain: self.login.store.chain_rules(&self.chain.name),
            ..ClientRules::default()
        };
        let user = match self.grant(names) {
            None => {
                let user = self.chain.links.iter().find_map(|link| self.user_of(link, names));
                rules.blocked = (user.is_none() && self.was_removed(names)).then_some(Reason::UnknownUser);
                user
            }
            Some(Grant::User { authenticator, user_id }) => {
                let user = self.login.store.user(&self.chain.name, &authenticator, &user_id);
                let user = user.filter(|_| is_enabled(self.chain, &authenticator));
                rules.blocked = user.is_none().then_some(Reason::UnknownUser);
                user
            }
            Some(Grant::Rules {
                is_superuser,
                mut acl,
                expires_at,
            }) => {
                if GrantOrigin::take(&mut acl).is_some_and(|origin| !self.is_in_use(&origin)) {
                    rules.blocked = Some(Reason::Disabled);
                } else if ignores_expiry || expires_at.is_none_or(|end| self.now < end) {
                    (rules.is_superuser, rules.own) = (is_superuser, acl);
                } else if !acl.is_empty() {
                    // The rules of the chain can allow what these have denied.
                    rules.blocked = Some(Reason::TokenExpired);
                }
                // Even after its token has expired, the client is not the built-in user of the same name.
                None
            }
        };
        if let Some(user) = user.map(Arc::unwrap_or_clone) {
            (rules.blocked, rules.is_superuser, rules.own) = (user.blocked(self.now), user.is_superuser, user.acl);
        }
        rules
    }

    /// Remembers a login that `authenticator` has allowed at this revision, under all names that its broker may use later.
    pub(super) fn remember(
        &self,
        names: ClientNames<'_>,
        authenticator: &str,
        revision: u64,
        identity: &ClientIdentity,
    ) {
        let link = self.chain.links.iter().find(|link| link.id == authenticator);
        let user = link.and_then(|link| Some((link, identity.subject.as_deref().unwrap_or(link.users?.pick(names)))));
        let remember_as = |names: ClientNames<'_>| {
            if !self.needs_grant(names, user, identity) {
                return;
            }
            let id = authenticator.to_owned();
            let grant = match user {
                Some((_, user_id)) => Grant::User {
                    authenticator: id,
                    user_id: user_id.to_owned(),
                },
                None => {
                    let chain = self.chain.name.clone();
                    let authenticator = AuthenticatorKey { chain, id };
                    GrantOrigin {
                        authenticator,
                        revision,
                    }
                    .grant(identity)
                }
            };
            self.login.caches.grants.insert(self.tag(names), grant, self.now);
        };
        remember_as(names);
        if !identity.client_id_override.is_empty() {
            let client_id = &identity.client_id_override;
            remember_as(ClientNames { client_id, ..names });
        }
        if names.username.is_empty()
            && let Some(username) = identity.scram_username()
        {
            remember_as(ClientNames { username, ..names });
        }
    }

    /// False if [`Self::find`] has the right result without a grant, as for most built-in users.
    fn needs_grant(&self, names: ClientNames<'_>, user: Option<(&Link, &str)>, identity: &ClientIdentity) -> bool {
        let is_needed = match user {
            Some((link, user_id)) => link.users.is_some_and(|source| source.pick(names) != user_id),
            None => identity.is_superuser || !identity.acl.is_empty() || self.was_removed(names),
        };
        let is_other = |other: &&Link| user.is_none_or(|(link, _)| link.id != other.id);
        let mut others = self.chain.links.iter().take_while(is_other);
        is_needed || others.any(|link| self.user_of(link, names).is_some()) || self.grant(names).is_some()
    }

    /// Whether the authenticator of a grant still exists and is enabled. Its listener can have got another chain since.
    fn is_in_use(&self, origin: &GrantOrigin) -> bool {
        let authenticator = &origin.authenticator;
        let chain = self.login.authenticators.chain(&authenticator.chain);
        chain.name == authenticator.chain
            && is_enabled(&chain, &authenticator.id)
            && !self.removals(|removals| removals.was_deleted_after(authenticator, origin.revision))
    }

    /// Whether the names are those of a built-in user that an operator has cut off.
    fn was_removed(&self, names: ClientNames<'_>) -> bool {
        let is_named_by = |owner: &AuthenticatorKey, source| {
            let link = self.chain.links.iter().find(|link| link.id == owner.id);
            // A deleted authenticator can have used either name.
            owner.chain == self.chain.name && link.and_then(|link| link.users).is_none_or(|own| own == source)
        };
        self.removals(|removals| {
            [UserIdType::Username, UserIdType::ClientId].into_iter().any(|source| {
                let mut owners = removals.owners_of(source.pick(names), self.now);
                owners.any(|owner| is_named_by(owner, source))
            })
        })
    }

    fn removals(&self, read: impl FnOnce(&RemovalIndex) -> bool) -> bool {
        self.login.caches.removals.read(&self.login.store, read)
    }

    fn user_of(&self, link: &Link, names: ClientNames<'_>) -> Option<Arc<UserRecord>> {
        let user_id = link.users.filter(|_| link.enabled)?.pick(names);
        self.login.store.user(&self.chain.name, &link.id, user_id)
    }

    fn grant(&self, names: ClientNames<'_>) -> Option<Grant> {
        let grants = &self.login.caches.grants;
        if grants.0.count() == 0 {
            return None;
        }
        grants.get(&self.tag(names), self.now)
    }

    /// A hash, because a user name can be a token.
    fn tag(&self, names: ClientNames<'_>) -> CacheTag {
        let mut hash = Sha256::new();
        for part in [self.listener, names.username, names.client_id] {
            hash.update((part.len() as u64).to_le_bytes());
            hash.update(part);
        }
        hash.finalize().first_chunk().copied().unwrap_or_default()
    }
}

fn is_enabled(chain: &Chain, authenticator: &str) -> bool {
    chain.links.iter().any(|link| link.id == authenticator && link.enabled)
}
