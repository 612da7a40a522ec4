//! Rules for some clients of a chain: a group, a user name, a client ID, or a namespace.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::rule::AclRule;
use crate::auth::clock::Timestamp;
use crate::auth::logins::name_kind::NameKind;

/// The attribute in which tokens and backends name the groups of a client, with commas between them.
pub const GROUPS_ATTRIBUTE: &str = "groups";
const MAX_GROUP_BYTES: usize = 128;

/// The kinds stand in the order in which their sets are checked. Their numbers are part of stored keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RuleSetKind {
    ClientId = 1,
    Username = 2,
    Group = 3,
    Namespace = 4,
}

impl RuleSetKind {
    pub const ALL: [Self; 4] = [Self::ClientId, Self::Username, Self::Group, Self::Namespace];

    /// Whether `apply` and `dump` manage the sets of this kind.
    pub const fn is_declarable(self) -> bool {
        matches!(self, Self::Group | Self::Namespace)
    }

    pub const fn noun(self) -> &'static str {
        match self {
            Self::ClientId => NameKind::ClientId.noun(),
            Self::Username => NameKind::Username.noun(),
            Self::Group => "group",
            Self::Namespace => "namespace",
        }
    }
}

/// Each namespace has its own sets, so that its operators cannot use those of others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RuleSetKey {
    pub chain: String,
    pub namespace: String,
    pub kind: RuleSetKind,
    /// The name is empty for [`RuleSetKind::Namespace`].
    pub name: String,
}

impl RuleSetKey {
    /// The group, the name or the namespace.
    pub fn subject(&self) -> &str {
        if self.kind == RuleSetKind::Namespace {
            &self.namespace
        } else {
            &self.name
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleSet {
    pub acl: Vec<AclRule>,
    pub revision: u64,
    pub updated_at: Timestamp,
    pub updated_by: String,
}

/// Why a group cannot have this name.
pub fn group_error(name: &str) -> Option<&'static str> {
    if name.is_empty() || name.len() > MAX_GROUP_BYTES {
        Some("must have 1 to 128 bytes")
    } else if name.contains(|letter: char| letter == ',' || letter.is_control()) || name.trim() != name {
        Some("must not contain commas or control characters, or begin or end with a space")
    } else {
        None
    }
}

/// The groups that a token or a backend names.
pub fn groups_in(attributes: &BTreeMap<String, String>) -> Vec<String> {
    let names = attributes
        .get(GROUPS_ATTRIBUTE)
        .into_iter()
        .flat_map(|list| list.split(','));
    names
        .map(str::trim)
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect()
}
