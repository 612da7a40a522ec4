//! Finds the rules of a client that has logged in earlier, for brokers that ask without the password.

use std::sync::Arc;
use std::time::Duration;

use sha2::{Digest as _, Sha256};

use crate::auth::{
    CacheTag, Chain, ClientIdentity, ClientNames, ClientRules, Grant, Link, Reason, SharedCache, Timestamp,
    UserDirectory as _, UserRecord,
};
use crate::store::Store;

const GRANT_TTL: Duration = Duration::from_secs(24 * 3600);

/// Where the rules of a listener's clients are found.
pub(super) struct RuleSources<'a> {
    pub(super) listener: &'a str,
    pub(super) chain: &'a Chain,
    pub(super) store: &'a Store,
    pub(super) grants: &'a SharedCache<Grant>,
    pub(super) now: Timestamp,
}

impl RuleSources<'_> {
    /// The rules from the client's last login, or else those of the first built-in user with its name.
    pub(super) fn find(&self, names: ClientNames<'_>) -> ClientRules {
        let mut rules = ClientRules {
            chain: self.store.chain_rules(&self.chain.name),
            ..ClientRules::default()
        };
        let user = match self.grant(names) {
            None => self.chain.links.iter().find_map(|link| self.user_of(link, names)),
            Some(Grant::User { authenticator, user_id }) => {
                let user = self.store.user(&self.chain.name, &authenticator, &user_id);
                rules.blocked = user.is_none().then_some(Reason::UnknownUser);
                user
            }
            Some(Grant::Rules {
                is_superuser,
                acl,
                expires_at,
            }) => {
                if expires_at.is_none_or(|end| self.now < end) {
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

    /// Remembers a login that `authenticator` has allowed, under all names that its broker may use later.
    pub(super) fn remember(&self, names: ClientNames<'_>, authenticator: &str, identity: &ClientIdentity) {
        let link = self.chain.links.iter().find(|link| link.id == authenticator);
        let user = link.and_then(|link| Some((link, identity.subject.as_deref().unwrap_or(link.users?.pick(names)))));
        self.remember_as(names, user, identity);
        if !identity.client_id_override.is_empty() {
            let client_id = &identity.client_id_override;
            self.remember_as(ClientNames { client_id, ..names }, user, identity);
        }
        if names.username.is_empty()
            && let Some(username) = identity.scram_username()
        {
            self.remember_as(ClientNames { username, ..names }, user, identity);
        }
    }

    /// Stores nothing if [`Self::find`] has the right result without it, as for most built-in users.
    fn remember_as(&self, names: ClientNames<'_>, user: Option<(&Link, &str)>, identity: &ClientIdentity) {
        let is_needed = match user {
            Some((link, user_id)) => link.users.is_some_and(|source| source.pick(names) != user_id),
            None => identity.is_superuser || !identity.acl.is_empty(),
        };
        let is_other = |other: &&Link| user.is_none_or(|(link, _)| link.id != other.id);
        let mut others = self.chain.links.iter().take_while(is_other);
        if !is_needed && others.all(|link| self.user_of(link, names).is_none()) && self.grant(names).is_none() {
            return;
        }
        let grant = match user {
            Some((link, user_id)) => Grant::User {
                authenticator: link.id.clone(),
                user_id: user_id.to_owned(),
            },
            None => Grant::Rules {
                is_superuser: identity.is_superuser,
                acl: identity.acl.clone(),
                expires_at: identity.rules_end(),
            },
        };
        self.grants
            .insert(self.tag(names), grant, self.now.plus(GRANT_TTL), self.now);
    }

    fn user_of(&self, link: &Link, names: ClientNames<'_>) -> Option<Arc<UserRecord>> {
        let user_id = link.users.filter(|_| link.enabled)?.pick(names);
        self.store.user(&self.chain.name, &link.id, user_id)
    }

    fn grant(&self, names: ClientNames<'_>) -> Option<Grant> {
        if self.grants.count() == 0 {
            return None;
        }
        self.grants.get(&self.tag(names), self.now)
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
