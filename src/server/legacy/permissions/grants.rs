//! The grants that nodes of all releases copy from each other, and their encoding.
//!
//! Nodes of release 0.1.0 must be able to read every [`Grant`], and know only rules. So all that later releases need to know of a client
//! travels in rules with invented actions, which match no access. No other file knows that.

use std::collections::BTreeMap;
use std::time::Duration;

use portcullis_model::auth::{
    AclRule, AuthenticatorKey, CacheTag, ClientNames, Grant, RuleAction, RulePermission, SharedCache, Timestamp,
    UserName, UserOwner,
};
use portcullis_model::text::non_empty;
use sha2::{Digest as _, Sha256};

const MAX_GRANTS: usize = 100_000;
/// If a client has two entries, all nodes keep the one that expires later. So these times also set an order: a login wins over a
/// revocation, and that wins over a use which another node saw at the same time.
const AFTER_LOGIN: Duration = Duration::from_secs(26 * 3600);
const AFTER_REVOCATION: Duration = Duration::from_secs(26 * 3600 - 60);
const AFTER_USE: Duration = Duration::from_secs(25 * 3600);
/// A use extends a grant that has less time left, which happens at most once an hour.
const MIN_TIME_LEFT: Duration = Duration::from_secs(24 * 3600);

/// The invented actions. The rule of the origin is the last one.
const ORIGIN: &str = "origin";
const ATTRIBUTE: &str = "attribute";
const USERNAME: &str = "username";
const SUBJECT: &str = "subject";

/// Who a grant says that a client is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum GrantedClient {
    User {
        authenticator: String,
        namespace: String,
        user_id: String,
    },
    Backend(GrantedRights),
    /// An operator has purged the cache of its authenticator.
    Revoked,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GrantedRights {
    pub(crate) is_superuser: bool,
    pub(crate) acl: Vec<AclRule>,
    pub(crate) expires_at: Option<Timestamp>,
    pub(crate) attributes: BTreeMap<String, String>,
    /// The name from a certificate.
    pub(crate) username: Option<String>,
    pub(crate) subject: Option<String>,
    /// Grants of release 0.1.0 have none.
    pub(crate) origin: Option<GrantOrigin>,
}

/// The authenticator that has given a client its rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GrantOrigin {
    pub(crate) authenticator: AuthenticatorKey,
    /// The applied revision at the login. It tells the authenticator from a later one with the same id.
    pub(crate) revision: u64,
}

impl GrantedRights {
    /// Whether the client would get other rules without these rights.
    pub(crate) fn has_any(&self) -> bool {
        self.is_superuser || !self.acl.is_empty() || !self.attributes.is_empty() || self.username.is_some()
    }

    fn to_rules(&self) -> Vec<AclRule> {
        let mut rules = self.acl.clone();
        let mut add = |action: &str, topic: String| {
            rules.push(AclRule::new(
                RulePermission::Deny,
                RuleAction::Unknown(action.into()),
                topic,
            ));
        };
        for (name, value) in self.attributes.iter().filter(|(name, _)| !name.contains('\0')) {
            add(ATTRIBUTE, format!("{name}\0{value}"));
        }
        if let Some(username) = &self.username {
            add(USERNAME, username.clone());
        }
        if let Some(subject) = &self.subject {
            add(SUBJECT, subject.clone());
        }
        if let Some(GrantOrigin {
            authenticator,
            revision,
        }) = &self.origin
        {
            add(
                ORIGIN,
                format!("{revision}\0{}\0{}", authenticator.chain, authenticator.id),
            );
        }
        rules
    }

    fn add_rule(&mut self, rule: AclRule) {
        match rule.action.as_str() {
            ORIGIN => self.origin = GrantOrigin::parse(&rule.topic),
            USERNAME => self.username = Some(rule.topic),
            SUBJECT => self.subject = Some(rule.topic),
            ATTRIBUTE => {
                if let Some((name, value)) = rule.topic.split_once('\0') {
                    self.attributes.insert(name.to_owned(), value.to_owned());
                }
            }
            _ => self.acl.push(rule),
        }
    }
}

impl GrantOrigin {
    fn parse(text: &str) -> Option<Self> {
        let (revision, key) = text.split_once('\0')?;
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

impl GrantedClient {
    fn encode(&self) -> Grant {
        match self {
            Self::User {
                authenticator,
                namespace,
                user_id,
            } => Grant::User {
                authenticator: UserName { namespace, user_id }.owner(authenticator).into_owned(),
                user_id: user_id.clone(),
            },
            Self::Backend(rights) => Grant::Rules {
                is_superuser: rights.is_superuser,
                acl: rights.to_rules(),
                expires_at: rights.expires_at,
            },
            // No user has this ID, so nodes of every release deny the client.
            Self::Revoked => Grant::User {
                authenticator: String::new(),
                user_id: String::new(),
            },
        }
    }

    fn decode(grant: Grant) -> Self {
        match grant {
            Grant::User { user_id, .. } if user_id.is_empty() => Self::Revoked,
            Grant::User { authenticator, user_id } => {
                let owner = UserOwner::from_stored("", &authenticator);
                Self::User {
                    authenticator: owner.authenticator_id().to_owned(),
                    namespace: owner.namespace().to_owned(),
                    user_id,
                }
            }
            Grant::Rules {
                is_superuser,
                acl,
                expires_at,
            } => {
                let mut rights = GrantedRights {
                    is_superuser,
                    expires_at,
                    ..GrantedRights::default()
                };
                for rule in acl {
                    rights.add_rule(rule);
                }
                Self::Backend(rights)
            }
        }
    }
}

/// The grants that this node knows.
pub(crate) struct Grants(pub(crate) SharedCache<Grant>);

impl Default for Grants {
    fn default() -> Self {
        Self(SharedCache::new(MAX_GRANTS, Grant::bytes))
    }
}

impl Grants {
    pub(crate) fn insert(
        &self,
        listener: &str,
        names: ClientNames<'_>,
        namespace: &str,
        client: &GrantedClient,
        now: Timestamp,
    ) {
        self.0.insert(
            tag(listener, names, namespace),
            client.encode(),
            now.plus(AFTER_LOGIN),
            now,
        );
    }

    /// Keeps the grant for another day. Otherwise a client that stays connected would outlast the rules that deny it something.
    pub(crate) fn get(
        &self,
        listener: &str,
        names: ClientNames<'_>,
        namespace: &str,
        now: Timestamp,
    ) -> Option<GrantedClient> {
        if self.0.count() == 0 {
            return None;
        }
        let tag = tag(listener, names, namespace);
        let grant = self
            .0
            .get_and_extend(&tag, now.plus(MIN_TIME_LEFT), now.plus(AFTER_USE), now)?;
        Some(GrantedClient::decode(grant))
    }

    /// Denies everything to the clients with rights from this authenticator, until they log in again. Removing their grants would leave
    /// them the rules of the chain, which can allow more.
    pub(crate) fn revoke(&self, authenticator: &AuthenticatorKey, now: Timestamp) {
        let is_affected = |grant: &Grant| match GrantedClient::decode(grant.clone()) {
            GrantedClient::Backend(rights) => rights
                .origin
                .is_some_and(|origin| origin.authenticator == *authenticator),
            GrantedClient::User { .. } | GrantedClient::Revoked => false,
        };
        let revoked = GrantedClient::Revoked.encode();
        self.0
            .replace_all(is_affected, &revoked, now.plus(AFTER_REVOCATION), now);
    }
}

/// The tag is a hash, because a user name can be a token. Without a namespace it is that of release 0.1.0.
fn tag(listener: &str, names: ClientNames<'_>, namespace: &str) -> CacheTag {
    let namespace = non_empty(namespace);
    let mut hash = Sha256::new();
    for part in [listener, names.username, names.client_id].into_iter().chain(namespace) {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    hash.finalize().first_chunk().copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{Access, Action, ClientRules};

    use super::*;

    const HOUR: u64 = 3_600_000;
    const NAMES: ClientNames<'static> = ClientNames {
        username: "ann",
        client_id: "c1",
    };

    fn authenticator(id: &str) -> AuthenticatorKey {
        AuthenticatorKey {
            chain: "tcp:default".into(),
            id: id.into(),
        }
    }

    fn superuser(id: &str) -> GrantedClient {
        GrantedClient::Backend(GrantedRights {
            is_superuser: true,
            attributes: [("site".to_owned(), "north".to_owned())].into(),
            username: Some("ann".to_owned()),
            subject: Some("7".to_owned()),
            origin: Some(GrantOrigin {
                authenticator: authenticator(id),
                revision: 7,
            }),
            ..GrantedRights::default()
        })
    }

    fn exchange(one: &Grants, other: &Grants, now: Timestamp) {
        other.0.merge(one.0.page(0, false).into_entries(), now);
        one.0.merge(other.0.page(0, false).into_entries(), now);
    }

    #[test]
    fn the_invented_rules_are_those_of_release_0_2_0_and_decide_nothing() {
        let Grant::Rules { acl, .. } = superuser("jwt").encode() else {
            panic!("no rules")
        };
        let parts: Vec<_> = acl
            .iter()
            .map(|rule| (rule.action.as_str(), rule.topic.as_str()))
            .collect();
        let origin = ("origin", "7\0tcp:default\0jwt");
        assert_eq!(
            parts,
            [
                ("attribute", "site\0north"),
                ("username", "ann"),
                ("subject", "7"),
                origin
            ]
        );
        let rules = ClientRules {
            own: acl,
            ..ClientRules::default()
        };
        assert_eq!(rules.decide(&Access::new(Action::Subscribe, "#"), NAMES).rule, None);
    }

    #[test]
    fn a_grant_of_release_0_1_0_has_only_rules() {
        let acl = vec!["allow all a/#".parse().unwrap()];
        let grant = Grant::Rules {
            is_superuser: false,
            acl: acl.clone(),
            expires_at: None,
        };
        let rights = GrantedRights {
            acl,
            ..GrantedRights::default()
        };
        assert_eq!(GrantedClient::decode(grant), GrantedClient::Backend(rights));
    }

    #[test]
    fn a_grant_lasts_for_a_day_after_its_last_use() {
        let grants = Grants::default();
        grants.insert("one", NAMES, "", &superuser("jwt"), Timestamp(0));
        for hours in [1, 24, 47, 70] {
            assert!(
                grants.get("one", NAMES, "", Timestamp(hours * HOUR)).is_some(),
                "{hours}"
            );
        }
        assert_eq!(grants.get("one", NAMES, "", Timestamp(96 * HOUR)), None);
    }

    #[test]
    fn an_unused_grant_and_a_revocation_end_after_a_day() {
        for (hours, is_kept) in [(25, true), (27, false)] {
            let grants = Grants::default();
            grants.insert("revoked", NAMES, "", &superuser("jwt"), Timestamp(0));
            grants.insert("unused", NAMES, "", &superuser("other"), Timestamp(0));
            grants.revoke(&authenticator("jwt"), Timestamp(HOUR / 2));
            for key in ["revoked", "unused"] {
                assert_eq!(
                    grants.get(key, NAMES, "", Timestamp(hours * HOUR)).is_some(),
                    is_kept,
                    "{key}"
                );
            }
        }
    }

    #[test]
    fn a_revocation_reaches_a_node_that_missed_it_and_ends_with_the_next_login() {
        let here = Grants::default();
        let there = Grants::default();
        let now = Timestamp(5 * HOUR);
        here.insert("one", NAMES, "", &superuser("jwt"), Timestamp(0));
        here.insert("two", NAMES, "", &superuser("other"), Timestamp(0));
        exchange(&here, &there, now);
        here.revoke(&authenticator("jwt"), now);
        assert_eq!(
            there.get("one", NAMES, "", Timestamp(now.0 + 1000)),
            Some(superuser("jwt"))
        );
        exchange(&here, &there, now);
        for node in [&here, &there] {
            assert_eq!(node.get("one", NAMES, "", now), Some(GrantedClient::Revoked));
            assert_eq!(node.get("two", NAMES, "", now), Some(superuser("other")));
        }
        there.insert("one", NAMES, "", &superuser("jwt"), now);
        exchange(&here, &there, now);
        assert_eq!(here.get("one", NAMES, "", now), Some(superuser("jwt")));
    }
}
