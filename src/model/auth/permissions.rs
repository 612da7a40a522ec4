//! Decides whether a client may use a topic: by its own rules, then those of its chain, then the chain's `no_match`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::clock::Timestamp;
use super::provider::ClientIdentity;
use super::reason::Reason;
use super::rule::{Access, AclRule, Action, ClientNames, RulePart};

/// The rules for all clients of a chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainRules {
    pub acl: Vec<AclRule>,
    /// Whether an access is allowed if no rule matches.
    pub allows_no_match: bool,
    /// Raft index of the last change; 0 if there was none.
    pub revision: u64,
    pub updated_at: Timestamp,
    pub updated_by: String,
}

/// Everything that decides about the topics of one client.
#[derive(Clone, Debug, Default)]
pub struct ClientRules {
    /// Set if the user is disabled, expired or deleted, or its rules have expired. Every access is then denied.
    pub blocked: Option<Reason>,
    pub is_superuser: bool,
    /// From its user, token or backend.
    pub own: Vec<AclRule>,
    pub chain: Arc<ChainRules>,
}

/// The decision about one access.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    /// `None` if the access is allowed.
    pub denial: Option<Reason>,
    pub source: PermissionSource,
    /// The first rule that matches.
    pub rule: Option<AclRule>,
}

/// What has decided about an access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PermissionSource {
    UserStatus,
    Superuser,
    ClientRule,
    ChainRule,
    NoMatch,
}

impl PermissionSource {
    /// Its name in the public API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::UserStatus => "USER_STATUS",
            Self::Superuser => "SUPERUSER",
            Self::ClientRule => "CLIENT_RULE",
            Self::ChainRule => "CHAIN_RULE",
            Self::NoMatch => "NO_MATCH",
        }
    }
}

impl ClientRules {
    /// The rules of a client that has just logged in.
    pub fn at_login(identity: &ClientIdentity, chain: Arc<ChainRules>) -> Self {
        Self {
            blocked: None,
            is_superuser: identity.is_superuser,
            own: identity.acl.clone(),
            chain,
        }
    }

    pub fn decide(&self, access: &Access, names: ClientNames<'_>) -> Permission {
        let first = |rules: &[AclRule]| rules.iter().find(|rule| rule.matches(access, names)).cloned();
        let (is_allowed, source, rule) = if self.blocked.is_some() {
            (false, PermissionSource::UserStatus, None)
        } else if self.is_superuser {
            (true, PermissionSource::Superuser, None)
        } else if let Some(rule) = first(&self.own) {
            (rule.allows(), PermissionSource::ClientRule, Some(rule))
        } else if let Some(rule) = first(&self.chain.acl) {
            (rule.allows(), PermissionSource::ChainRule, Some(rule))
        } else {
            (self.chain.allows_no_match, PermissionSource::NoMatch, None)
        };
        let denial = (!is_allowed).then(|| self.blocked.unwrap_or(Reason::NotAuthorized));
        Permission { denial, source, rule }
    }

    /// Whether the client may receive some of the topics of a subscription. That is enough for a broker that asks about each delivery.
    pub fn allows_part_of(&self, access: &Access, names: ClientNames<'_>) -> bool {
        // A member of a shared subscription would take the other topics' messages away from its group.
        if self.blocked.is_some() || access.action != Action::Subscribe || access.topic.starts_with("$share/") {
            return false;
        }
        let mut has_part = false;
        for part in self
            .own
            .iter()
            .chain(&self.chain.acl)
            .filter_map(|rule| rule.part_of(access, names))
        {
            match part {
                RulePart::Allows { is_whole: true } => return true,
                RulePart::Allows { is_whole: false } => has_part = true,
                RulePart::DeniesRest => return has_part,
                RulePart::Refuses => return false,
            }
        }
        has_part || self.chain.allows_no_match
    }
}

/// What a login has established about a client's permissions. Nodes keep it for brokers that ask later without the password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Grant {
    /// The client is this built-in user.
    User { authenticator: String, user_id: String },
    /// A token or an external backend has given the client these rules.
    Rules {
        is_superuser: bool,
        acl: Vec<AclRule>,
        expires_at: Option<Timestamp>,
    },
}

impl Grant {
    /// Its approximate size in memory.
    pub fn bytes(&self) -> usize {
        match self {
            Self::User { authenticator, user_id } => authenticator.len() + user_id.len(),
            Self::Rules { acl, .. } => acl.iter().map(|rule| size_of::<AclRule>() + rule.topic.len()).sum(),
        }
    }
}
