//! What logins have established about the permissions of clients, and which authenticator said so.

use std::time::Duration;

use crate::auth::{AclRule, AuthenticatorKey, CacheTag, ClientIdentity, Grant, SharedCache, Timestamp};
use std::collections::BTreeMap;

const MAX_GRANTS: usize = 100_000;
/// Of two entries for one client, all nodes keep the one that expires later. So these times also set an order: a login wins over a
/// revocation, and that wins over a use which another node saw at the same time.
const AFTER_LOGIN: Duration = Duration::from_secs(26 * 3600);
const AFTER_REVOCATION: Duration = Duration::from_secs(26 * 3600 - 60);
const AFTER_USE: Duration = Duration::from_secs(25 * 3600);
/// A use extends a grant that has less time left, which happens at most once an hour.
const MIN_TIME_LEFT: Duration = Duration::from_secs(24 * 3600);

/// The action of the rule that carries a [`GrantOrigin`]. It matches no access, and no backend can return it.
const ORIGIN: &str = "origin";
/// The same for the rules that carry an attribute, the name from a certificate, and the subject of a token.
const ATTRIBUTE: &str = "attribute";
const USERNAME: &str = "username";
const SUBJECT: &str = "subject";

/// What rules and bans need to know of a client that is no built-in user. It travels as rules before the origin.
#[derive(Default)]
pub(super) struct GrantFacts {
    pub(super) attributes: BTreeMap<String, String>,
    pub(super) username: Option<String>,
    pub(super) subject: Option<String>,
}

impl GrantFacts {
    /// Whether the client would get other rules without them.
    pub(super) fn are_needed(&self) -> bool {
        !self.attributes.is_empty() || self.username.is_some()
    }

    fn rules(&self) -> impl Iterator<Item = AclRule> {
        let attributes = self
            .attributes
            .iter()
            .filter(|(name, _)| !name.contains('\0'))
            .map(|(name, value)| (ATTRIBUTE, format!("{name}\0{value}")));
        let names = [(USERNAME, &self.username), (SUBJECT, &self.subject)]
            .into_iter()
            .filter_map(|(action, name)| Some((action, name.clone()?)));
        attributes.chain(names).map(|(action, topic)| AclRule {
            permission: "deny".to_owned(),
            action: action.to_owned(),
            topic,
            ..AclRule::default()
        })
    }

    /// Removes them from the rules of a grant, whose origin is taken.
    pub(super) fn take(acl: &mut Vec<AclRule>) -> Self {
        let mut facts = Self::default();
        while let Some(rule) = acl.pop_if(|rule| [ATTRIBUTE, USERNAME, SUBJECT].contains(&rule.action.as_str())) {
            match rule.action.as_str() {
                USERNAME => facts.username = Some(rule.topic),
                SUBJECT => facts.subject = Some(rule.topic),
                _ => facts.attributes.extend(
                    rule.topic
                        .split_once('\0')
                        .map(|(name, value)| (name.to_owned(), value.to_owned())),
                ),
            }
        }
        facts
    }
}

/// The authenticator that has given a client its rules.
///
/// Nodes of release 0.1.0 must be able to read every [`Grant`], so the origin travels as its last rule. Their own grants have none.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct GrantOrigin {
    pub(super) authenticator: AuthenticatorKey,
    /// The applied revision at the login. It tells the authenticator from a later one with the same id.
    pub(super) revision: u64,
}

impl GrantOrigin {
    /// The grant of a client that is no built-in user. Without rights of its own, it has nothing to lose and needs no origin.
    pub(super) fn grant(&self, identity: &ClientIdentity, facts: &GrantFacts) -> Grant {
        let AuthenticatorKey { chain, id } = &self.authenticator;
        let origin = (identity.is_superuser || !identity.acl.is_empty() || facts.are_needed()).then(|| AclRule {
            permission: "deny".to_owned(),
            action: ORIGIN.to_owned(),
            topic: format!("{}\0{chain}\0{id}", self.revision),
            ..AclRule::default()
        });
        Grant::Rules {
            is_superuser: identity.is_superuser,
            acl: identity
                .acl
                .iter()
                .cloned()
                .chain(facts.rules())
                .chain(origin)
                .collect(),
            expires_at: identity.rules_end(),
        }
    }

    /// Removes the origin from the rules of a grant.
    pub(super) fn take(acl: &mut Vec<AclRule>) -> Option<Self> {
        Self::read(acl).inspect(|_| drop(acl.pop()))
    }

    fn read(acl: &[AclRule]) -> Option<Self> {
        let (revision, key) = acl
            .last()
            .filter(|rule| rule.action == ORIGIN)?
            .topic
            .split_once('\0')?;
        let (chain, id) = key.split_once('\0')?;
        Some(Self {
            authenticator: AuthenticatorKey {
                chain: chain.to_owned(),
                id: id.to_owned(),
            },
            revision: revision.parse().ok()?,
        })
    }
}

/// The grants that this node knows.
pub(super) struct Grants(pub(super) SharedCache<Grant>);

impl Grants {
    pub(super) fn new() -> Self {
        Self(SharedCache::new(MAX_GRANTS, Grant::bytes))
    }

    pub(super) fn insert(&self, tag: CacheTag, grant: Grant, now: Timestamp) {
        self.0.insert(tag, grant, now.plus(AFTER_LOGIN), now);
    }

    /// Keeps the grant for another day. Otherwise a client that stays connected would outlast the rules that deny it something.
    pub(super) fn get(&self, tag: &CacheTag, now: Timestamp) -> Option<Grant> {
        self.0
            .get_and_extend(tag, now.plus(MIN_TIME_LEFT), now.plus(AFTER_USE), now)
    }

    /// Denies everything to the clients with rights from this authenticator, until they log in again. Removing their grants would leave
    /// them the rules of the chain, which can allow more.
    pub(super) fn revoke(&self, authenticator: &AuthenticatorKey, now: Timestamp) {
        let is_affected = |grant: &Grant| match grant {
            Grant::Rules { acl, .. } => GrantOrigin::read(acl).is_some_and(|from| from.authenticator == *authenticator),
            Grant::User { .. } => false,
        };
        // No user has this ID, so nodes of every release deny the client.
        let revoked = Grant::User {
            authenticator: authenticator.id.clone(),
            user_id: String::new(),
        };
        self.0
            .replace_all(is_affected, &revoked, now.plus(AFTER_REVOCATION), now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::{Access, Action, ClientNames, ClientRules};

    const HOUR: u64 = 3_600_000;
    const TAG: CacheTag = [1; 16];

    fn origin(id: &str) -> GrantOrigin {
        GrantOrigin {
            authenticator: AuthenticatorKey {
                chain: "tcp:default".into(),
                id: id.into(),
            },
            revision: 7,
        }
    }

    fn superuser(id: &str) -> Grant {
        origin(id).grant(
            &ClientIdentity {
                is_superuser: true,
                ..ClientIdentity::default()
            },
            &GrantFacts::default(),
        )
    }

    fn exchange(one: &Grants, other: &Grants, now: Timestamp) {
        other.0.merge(one.0.page(0, false), now);
        one.0.merge(other.0.page(0, false), now);
    }

    #[test]
    fn the_origin_is_a_rule_that_decides_nothing() {
        let Grant::Rules { mut acl, .. } = superuser("jwt") else {
            panic!("no rules")
        };
        let rules = ClientRules {
            own: acl.clone(),
            ..ClientRules::default()
        };
        let names = ClientNames {
            username: "ann",
            client_id: "c1",
        };
        assert_eq!(rules.decide(&Access::new(Action::Subscribe, "#"), names).rule, None);
        assert_eq!(GrantOrigin::take(&mut acl), Some(origin("jwt")));
        assert_eq!(acl, []);
    }

    #[test]
    fn a_grant_lasts_for_a_day_after_its_last_use() {
        let grants = Grants::new();
        grants.insert(TAG, superuser("jwt"), Timestamp(0));
        for hours in [1, 24, 47, 70] {
            assert!(grants.get(&TAG, Timestamp(hours * HOUR)).is_some(), "{hours}");
        }
        assert_eq!(grants.get(&TAG, Timestamp(96 * HOUR)), None);
    }

    #[test]
    fn a_revocation_reaches_a_node_that_missed_it_and_ends_with_the_next_login() {
        let (here, there, now) = (Grants::new(), Grants::new(), Timestamp(5 * HOUR));
        here.insert(TAG, superuser("jwt"), Timestamp(0));
        here.insert([2; 16], superuser("other"), Timestamp(0));
        exchange(&here, &there, now);
        here.revoke(&origin("jwt").authenticator, now);
        assert_eq!(there.get(&TAG, Timestamp(now.0 + 1000)), Some(superuser("jwt")));
        exchange(&here, &there, now);
        for node in [&here, &there] {
            assert!(matches!(node.get(&TAG, now), Some(Grant::User { .. })));
            assert_eq!(node.get(&[2; 16], now), Some(superuser("other")));
        }
        there.insert(TAG, superuser("jwt"), now);
        exchange(&here, &there, now);
        assert_eq!(here.get(&TAG, now), Some(superuser("jwt")));
    }
}
