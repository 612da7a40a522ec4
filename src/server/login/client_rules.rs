//! Finds the rules of a client that has logged in earlier, for brokers that ask without the password.

use std::sync::Arc;

use sha2::{Digest as _, Sha256};

use super::bans;
use super::decider::Decider;
use super::grants::{GrantFacts, GrantOrigin};
use super::removals::RemovalIndex;
use super::revoked_clients::PastLogin;
use super::shared_rules::{add_shared, name_in_rules};
use crate::auth::{
    AclRule, AuthenticatorKey, CacheTag, Chain, ClientIdentity, ClientNames, ClientRules, Credentials,
    GROUPS_ATTRIBUTE, Grant, Link, NAMESPACE_ATTRIBUTE, Reason, RequestedNamespace, Timestamp, UserIdType, UserKind,
    UserName, UserRecord, groups_in,
};
use crate::store::BannedNames;

/// Where the rules of a client are found.
#[derive(Clone, Copy)]
pub(super) struct RuleSources<'a> {
    pub(super) login: &'a Decider<'a>,
    pub(super) chain: &'a Chain,
    client: &'a Credentials,
    names: ClientNames<'a>,
    namespace: &'a RequestedNamespace,
    now: Timestamp,
}

impl Decider<'_> {
    pub(super) fn rule_sources<'a>(&'a self, client: &'a Credentials, chain: &'a Chain) -> RuleSources<'a> {
        RuleSources {
            login: self,
            chain,
            client,
            names: client.names(),
            namespace: &client.namespace,
            now: self.clock.now(),
        }
    }
}

/// A built-in user that a client is.
pub(super) struct FoundUser<'a> {
    pub(super) link: &'a Link,
    pub(super) name: UserName<'a>,
    pub(super) record: Arc<UserRecord>,
}

impl<'a> RuleSources<'a> {
    /// The rules from the client's last login, or else those of the first built-in user with its name. `ignores_expiry` applies
    /// only to the rules from a login.
    pub(super) fn find(&self, past: &PastLogin, ignores_expiry: bool) -> ClientRules {
        let store = self.login.store;
        let mut rules = ClientRules {
            chain: store.chain_rules(&self.chain.name),
            namespace: self.namespace.name.clone(),
            ..ClientRules::default()
        };
        let (mut grant, mut subject, mut origin, mut groups) = (self.grant(), None, None, Vec::new());
        let user = match &mut grant {
            None => {
                let user = self.first_user();
                let is_removed = user.as_ref().is_none_or(|user| self.is_fallback(user.link, user.name))
                    && self.was_removed(user.is_some());
                rules.blocked = is_removed.then_some(Reason::UnknownUser);
                user
            }
            Some(Grant::User { authenticator, user_id }) => {
                let (id, namespace) = authenticator.split_once('/').unwrap_or((authenticator, ""));
                let link = self.chain.links.iter().find(|link| link.id == id && link.enabled);
                let user = link.and_then(|link| self.user(link, UserName { namespace, user_id }));
                rules.blocked = user.is_none().then_some(Reason::UnknownUser);
                user
            }
            Some(Grant::Rules {
                is_superuser,
                acl,
                expires_at,
            }) => {
                origin = GrantOrigin::take(acl);
                let facts = GrantFacts::take(acl);
                if origin.as_ref().is_some_and(|origin| !self.is_in_use(origin)) {
                    rules.blocked = Some(Reason::Disabled);
                } else if ignores_expiry || expires_at.is_none_or(|end| self.now < end) {
                    (rules.is_superuser, rules.own) = (*is_superuser, std::mem::take(acl));
                } else if !acl.is_empty() || facts.are_needed() {
                    // The rules of the chain can allow what these have denied.
                    rules.blocked = Some(Reason::TokenExpired);
                }
                if let Some(namespace) = facts.attributes.get(NAMESPACE_ATTRIBUTE) {
                    rules.namespace.clone_from(namespace);
                }
                groups = groups_in(&facts.attributes);
                (rules.attributes, rules.username, subject) = (facts.attributes, facts.username, facts.subject);
                // Even after its token has expired, the client is not the built-in user of the same name.
                None
            }
        };
        if rules.blocked.is_none() && origin.is_none() && self.is_revoked_since(past, user.as_ref()) {
            rules.blocked = Some(Reason::CredentialExpired);
        }
        let user_id = user.as_ref().map(|user| user.name.user_id);
        if let Some(FoundUser { link, name, record }) = user {
            let (record, has_certificate) = (
                Arc::unwrap_or_clone(record),
                link.users.is_some_and(|source| source.kind == UserKind::Certificate),
            );
            rules.blocked = record.blocked(self.now).or(rules.blocked);
            (rules.is_superuser, rules.own, rules.attributes, groups) =
                (record.is_superuser, record.acl, record.attributes, record.groups);
            rules.username = name_in_rules(self.names, name.namespace, name.user_id, has_certificate);
            name.namespace.clone_into(&mut rules.namespace);
            if !name.namespace.is_empty() {
                rules
                    .attributes
                    .insert(NAMESPACE_ATTRIBUTE.to_owned(), name.namespace.to_owned());
            }
        }
        if store.has_bans()
            && self.is_banned(
                &rules.namespace,
                [
                    user_id,
                    subject.as_deref(),
                    rules.username.as_deref(),
                    Some(&past.subject),
                ],
            )
        {
            rules.blocked = Some(Reason::Banned);
        }
        add_shared(store, &self.chain.name, self.names, &groups, &mut rules);
        rules
    }

    fn is_banned(&self, namespace: &str, proven_names: [Option<&str>; 4]) -> bool {
        let sent = bans::names_of(self.client);
        let proven = proven_names.into_iter().flatten().map(|username| BannedNames {
            namespace,
            username,
            ..BannedNames::default()
        });
        [sent, BannedNames { namespace, ..sent }]
            .into_iter()
            .chain(proven)
            .any(|names| self.login.store.ban_of(names, self.now).is_some())
    }

    /// Remembers a login that `authenticator` has allowed at this revision, under all names that its broker may use later.
    pub(super) fn remember(&self, authenticator: &str, revision: u64, identity: &ClientIdentity) {
        let facts = self.facts(identity);
        let remember_in = |namespace: &RequestedNamespace| {
            let remember_as = |names| {
                RuleSources {
                    names,
                    namespace,
                    ..*self
                }
                .remember_once(authenticator, revision, identity, &facts)
            };
            remember_as(self.names);
            if !identity.client_id_override.is_empty() {
                remember_as(ClientNames {
                    client_id: &identity.client_id_override,
                    ..self.names
                });
            }
            if self.names.username.is_empty()
                && let Some(username) = identity.proven_username()
            {
                remember_as(ClientNames { username, ..self.names });
            }
        };
        remember_in(self.namespace);
        if self.namespace.is_from_key {
            return;
        }
        if let Some(name) = identity
            .client_attrs
            .get(NAMESPACE_ATTRIBUTE)
            .filter(|name| **name != self.namespace.name)
        {
            remember_in(&RequestedNamespace {
                name: name.clone(),
                is_from_key: false,
            });
        }
        // Callers of release 0.1.0 send `client_attrs.tns` with a login, but nothing with an authorization.
        if !self.namespace.name.is_empty() && identity.user.as_ref().is_none_or(|user| user.namespace.is_empty()) {
            remember_in(&RequestedNamespace::default());
        }
    }

    /// Most clients have attributes that no rule needs, and those cost no grant.
    fn facts(&self, identity: &ClientIdentity) -> GrantFacts {
        let (store, attributes) = (self.login.store, &identity.client_attrs);
        if identity.user.is_some() || store.cluster_version() < 2 {
            return GrantFacts::default();
        }
        let are_needed = !attributes.is_empty()
            && (store.has_rule_sets()
                || [GROUPS_ATTRIBUTE, NAMESPACE_ATTRIBUTE]
                    .iter()
                    .any(|name| attributes.contains_key(*name))
                || identity
                    .acl
                    .iter()
                    .chain(&store.chain_rules(&self.chain.name).acl)
                    .any(AclRule::uses_attributes));
        let other_name = identity
            .subject
            .as_ref()
            .filter(|subject| **subject != self.names.username);
        GrantFacts {
            attributes: if are_needed {
                attributes.clone()
            } else {
                Default::default()
            },
            username: other_name.filter(|_| identity.is_named_by_subject).cloned(),
            subject: other_name.cloned(),
        }
    }

    fn remember_once(&self, authenticator: &str, revision: u64, identity: &ClientIdentity, facts: &GrantFacts) {
        let user = identity.user.as_ref().map(|user| UserName {
            namespace: &user.namespace,
            user_id: &user.user_id,
        });
        let link = user.and_then(|_| self.chain.links.iter().find(|link| link.id == authenticator));
        // Without a grant, `find` has the right result for most built-in users.
        let is_needed = match link.zip(user) {
            Some((link, user)) => self.name_at(link) != Some(user) || self.is_fallback(link, user),
            None => identity.is_superuser || !identity.acl.is_empty() || facts.are_needed() || self.was_removed(false),
        };
        let mut earlier = self
            .chain
            .links
            .iter()
            .take_while(|other| link.is_none_or(|link| link.id != other.id));
        if !is_needed && !earlier.any(|link| self.user_at(link).is_some()) && self.grant().is_none() {
            return;
        }
        let grant = match user {
            Some(user) => Grant::User {
                authenticator: user.owner(authenticator).into_owned(),
                user_id: user.user_id.to_owned(),
            },
            None => GrantOrigin {
                authenticator: AuthenticatorKey {
                    chain: self.chain.name.clone(),
                    id: authenticator.to_owned(),
                },
                revision,
            }
            .grant(identity, facts),
        };
        self.login.caches.grants.insert(self.tag(), grant, self.now);
    }

    /// Whether the authenticator of a grant still exists and is enabled. Its listener can have got another chain since.
    fn is_in_use(&self, origin: &GrantOrigin) -> bool {
        let authenticator = &origin.authenticator;
        let chain = self.login.authenticators.chain(&authenticator.chain);
        chain.name == authenticator.chain
            && chain
                .links
                .iter()
                .any(|link| link.id == authenticator.id && link.enabled)
            && !self.removals(|removals| removals.was_deleted_after(authenticator, origin.revision))
    }

    /// Whether the client names a namespace, but its user has none. That changes when the namespace gets its first user.
    fn is_fallback(&self, link: &Link, user: UserName<'_>) -> bool {
        user.namespace.is_empty()
            && link.users.is_some_and(|source| {
                !source
                    .claimed(self.namespace, source.id_type.pick(self.names))
                    .namespace
                    .is_empty()
            })
    }

    /// Whether the names are those of a built-in user that an operator has cut off.
    fn was_removed(&self, only_in_namespaces: bool) -> bool {
        let is_named_by = |owner: &AuthenticatorKey, id_type| {
            let link = self.chain.links.iter().find(|link| link.id == owner.authenticator_id());
            // A deleted authenticator can have used either name, and any separator.
            owner.chain == self.chain.name
                && link
                    .and_then(|link| link.users)
                    .is_none_or(|own| own.id_type == id_type)
        };
        let requested = self.namespace.name.as_str();
        self.removals(|removals| {
            [UserIdType::Username, UserIdType::ClientId].into_iter().any(|id_type| {
                let name = id_type.pick(self.names);
                let with_prefix = name.split_once(|sign: char| sign.is_ascii_punctuation() && !"._-".contains(sign));
                let without_namespace = (!self.namespace.is_from_key).then_some(("", name));
                let readings = [
                    without_namespace,
                    Some((requested, name)),
                    with_prefix
                        .filter(|(prefix, _)| !prefix.is_empty() && (requested.is_empty() || requested == *prefix)),
                ];
                readings
                    .into_iter()
                    .flatten()
                    .filter(|(namespace, _)| !only_in_namespaces || !namespace.is_empty())
                    .any(|(namespace, user_id)| {
                        removals
                            .owners_of(UserName { namespace, user_id }, self.now)
                            .any(|owner| is_named_by(owner, id_type))
                    })
            })
        })
    }

    pub(super) fn removals(&self, read: impl FnOnce(&RemovalIndex) -> bool) -> bool {
        self.login.caches.removals.read(self.login.store, read)
    }

    fn first_user(&self) -> Option<FoundUser<'a>> {
        self.chain.links.iter().find_map(|link| self.user_at(link))
    }

    fn name_at(&self, link: &Link) -> Option<UserName<'a>> {
        let source = link.users.filter(|_| link.enabled)?;
        Some(source.locate(
            self.login.store,
            (&self.chain.name, &link.id),
            self.namespace,
            source.id_type.pick(self.names),
        ))
    }

    fn user_at(&self, link: &'a Link) -> Option<FoundUser<'a>> {
        self.user(link, self.name_at(link)?)
    }

    fn user<'u>(&self, link: &'u Link, name: UserName<'u>) -> Option<FoundUser<'u>> {
        Some(FoundUser {
            link,
            name,
            record: name.find(self.login.store, &self.chain.name, &link.id)?,
        })
    }

    fn grant(&self) -> Option<Grant> {
        let grants = &self.login.caches.grants;
        if grants.0.count() == 0 {
            return None;
        }
        grants.get(&self.tag(), self.now)
    }

    /// A hash, because a user name can be a token. Without a namespace it is that of release 0.1.0.
    fn tag(&self) -> CacheTag {
        let (mut hash, namespace) = (
            Sha256::new(),
            Some(self.namespace.name.as_str()).filter(|name| !name.is_empty()),
        );
        for part in [&self.client.listener, self.names.username, self.names.client_id]
            .into_iter()
            .chain(namespace)
        {
            hash.update((part.len() as u64).to_le_bytes());
            hash.update(part);
        }
        hash.finalize().first_chunk().copied().unwrap_or_default()
    }
}
