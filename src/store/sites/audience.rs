//! Which sites get a record. Records with the same audience are indexed together, so a thousand sites can share them.

use portcullis_model::auth::{CERTIFICATE_RECORD, RuleSetKey, RuleSetKind, UserOwner, UserRecord, is_separator};

use super::copied::CopiedRecord;
use super::record::SiteScope;
use crate::state::view::DecodedRecords;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Audience {
    Users {
        owner: UserOwner,
        groups: Vec<String>,
        are_pinned: bool,
    },
    RuleSets {
        chain: String,
        namespace: String,
        /// A set without a namespace also applies to the tenants that its name begins with.
        tenants: Vec<String>,
    },
    /// Bans and the deletion of a namespace hold in all chains. A ban without a namespace holds in all namespaces.
    Namespace(String),
}

impl Audience {
    /// `None` for the records that are made for each site.
    pub(super) fn of(record: &CopiedRecord, decoded: &DecodedRecords) -> Option<Self> {
        match record {
            CopiedRecord::User(key, user) => Some(Self::Users {
                owner: key.owner(),
                groups: user.groups.clone(),
                are_pinned: is_pinned(user),
            }),
            CopiedRecord::RuleSet(key, _) => Some(Self::RuleSets {
                chain: key.chain.clone(),
                namespace: key.namespace.clone(),
                tenants: tenants_in_name(key, decoded),
            }),
            CopiedRecord::Ban(ban) => Some(Self::Namespace(ban.namespace.clone())),
            CopiedRecord::NamespaceDeletion(name, _) => Some(Self::Namespace(name.clone())),
            CopiedRecord::Chain(_)
            | CopiedRecord::ChainRules(..)
            | CopiedRecord::Authenticator(..)
            | CopiedRecord::FilePiece(_) => None,
        }
    }

    pub(super) fn has(&self, scope: &SiteScope) -> bool {
        match self {
            Self::Users { owner, groups, .. } => scope.has_user(owner, groups),
            Self::RuleSets {
                chain,
                namespace,
                tenants,
            } => {
                let mut namespaces = tenants.iter().chain([namespace]);
                *chain == scope.chain && namespaces.any(|name| scope.has_namespace(name))
            }
            Self::Namespace(name) => name.is_empty() || scope.has_namespace(name),
        }
    }

    /// The namespace that has these users or rules in a chain.
    pub(super) fn namespace_in(&self, wanted_chain: &str) -> Option<&str> {
        match self {
            Self::Users { owner, .. } if owner.chain() == wanted_chain => Some(owner.namespace()),
            Self::RuleSets { chain, namespace, .. } if chain == wanted_chain => Some(namespace),
            _ => None,
        }
    }
}

fn is_pinned(user: &UserRecord) -> bool {
    let records = std::iter::once(&user.password).chain(&user.old_password.hash);
    let mut pins = records.filter_map(|record| record.expose().strip_prefix(CERTIFICATE_RECORD));
    pins.any(|pin| !pin.is_empty())
}

fn tenants_in_name(set: &RuleSetKey, decoded: &DecodedRecords) -> Vec<String> {
    let is_of_name = matches!(set.kind, RuleSetKind::Username | RuleSetKind::ClientId);
    if !is_of_name || !set.namespace.is_empty() {
        return Vec::new();
    }
    let before_separator = set.name.split_once(is_separator).map(|(tenant, _)| tenant);
    let rules = decoded.chain_rules.get(&set.chain);
    let in_prefix = rules.and_then(|rules| rules.namespace_in_client_id(&set.name));
    let tenants = before_separator.into_iter().chain(in_prefix);
    tenants.map(str::to_owned).collect()
}
