//! The records that travel from a centre to a site. They have no values that only concern the centre, so those cause no traffic.

use std::sync::Arc;

use portcullis_model::auth::{
    AclRule, AuthenticatorRecord, Ban, ChainRules, ClusterSettings, LastLogin, Moment, NoAuthenticator, RuleSet,
    RuleSetKey, Since, Timestamp, UserKey, UserRecord, is_unset, namespace_error,
};
use serde::{Deserialize, Serialize};

use super::files::FilePiece;
use super::record::SiteScope;
use crate::command::user_place;
use crate::encryption::secrets::{SecretField, settings};
use crate::error::StoreError;
use crate::revocations::rights_changes::name_bucket;
use crate::revocations::validity::NamespaceDeletion;
use crate::state::view::DecodedRecords;
use crate::state::{key, value};
use crate::version::NEWEST_VERSION;

/// The author of copied records. No account has a space in its name.
pub const CENTRE_AUTHOR: &str = "the centre";
pub const MAX_COPIED_RECORDS: u64 = 2_000_000;
/// A stored record has at most 512 KiB, and its key is added.
const MAX_RECORD_BYTES: usize = 520 << 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopiedRecord {
    Chain(Box<CopiedChain>),
    ChainRules(String, Box<ChainRules>),
    /// The moment is that from which the logins of the authenticator are valid at the centre.
    Authenticator(Box<AuthenticatorRecord>, Moment),
    User(UserKey, Box<UserRecord>),
    RuleSet(RuleSetKey, RuleSet),
    Ban(Box<Ban>),
    NamespaceDeletion(String, NamespaceDeletion),
    /// Only a site with cluster version 5 gets these.
    FilePiece(Box<FilePiece>),
}

/// What a site knows about its copy as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopiedChain {
    pub scope: SiteScope,
    pub max_offline_ms: u64,
    /// The ids of the authenticators, in their order.
    pub order: Vec<String>,
    /// The ids of the authenticators at which a login can name a user outside the scope.
    pub lacking_users: Vec<String>,
    /// The sorted checksums of the names of the centre's namespaces. A site must not learn the names of other tenants.
    pub namespaces: Vec<u32>,
    pub settings: ClusterSettings,
    /// The ids of the certificate authenticators whose users outside the scope have no pins.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<5>")]
    pub with_all_pins: Vec<String>,
}

/// Why a site does not take what its centre has sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CopyError {
    #[error("{0} has a field or a kind of rule that this release does not know")]
    Unknown(String),
    #[error("the answer of the centre is invalid: {0}")]
    Invalid(String),
}

/// The place of a record in the order of a copy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub(crate) bucket: u16,
    pub(crate) key: Arc<[u8]>,
}

impl Position {
    pub(crate) fn of(key: &[u8]) -> Self {
        Self {
            bucket: name_bucket(key),
            key: key.into(),
        }
    }

    /// Bytes that have the same order as the positions.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        [&self.bucket.to_be_bytes()[..], &self.key].concat()
    }

    /// Reads a position, or the start of one.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        let byte = |at| bytes.get(at).copied().unwrap_or(0);
        Self {
            bucket: u16::from_be_bytes([byte(0), byte(1)]),
            key: bytes.get(2..).unwrap_or_default().into(),
        }
    }
}

/// The tables whose records are copied one by one.
pub(super) const COPIED_TABLES: [u8; 4] = [key::USERS, key::RULE_SETS, key::BANS, key::DELETED_NAMESPACES];

pub(super) fn is_copied_table(key: &[u8]) -> bool {
    key.first().is_some_and(|table| COPIED_TABLES.contains(table))
}

pub(super) fn fingerprint(encoded: &[u8]) -> u64 {
    value::hash(&[], encoded)
}

pub(super) fn namespace_checksum(name: &str) -> u32 {
    crc32fast::hash(name.as_bytes())
}

/// Replaces the settings that each cluster has for itself. So a new setting is copied unless it is named here.
pub(crate) fn with_own_settings(settings: &ClusterSettings, own: &ClusterSettings) -> ClusterSettings {
    ClusterSettings {
        max_staleness: own.max_staleness,
        session_idle: own.session_idle,
        session_lifetime: own.session_lifetime,
        revision: own.revision,
        updated_at: own.updated_at,
        updated_by: own.updated_by.clone(),
        ..settings.clone()
    }
}

/// The settings that affect a decision, with defaults for all others.
pub(crate) fn decision_settings(settings: &ClusterSettings) -> ClusterSettings {
    with_own_settings(settings, &ClusterSettings::default())
}

impl CopiedChain {
    pub(crate) fn lists_namespace(&self, name: &str) -> bool {
        self.namespaces.binary_search(&namespace_checksum(name)).is_ok()
    }

    fn is_valid(&self) -> bool {
        let has_valid_namespace = self.scope.namespace.as_deref().and_then(namespace_error).is_none();
        has_valid_namespace && self.namespaces.is_sorted() && self.settings.no_authenticator == NoAuthenticator::Deny
    }
}

impl CopiedRecord {
    /// Converts a stored record of one of the [`COPIED_TABLES`], and decrypts it.
    pub(super) fn of_stored(key: &[u8], bytes: &[u8], decoded: &DecodedRecords) -> Result<Self, StoreError> {
        if let Some(user_key) = key::to_user(key) {
            let mut user: Box<UserRecord> = value::decode(bytes)?;
            decoded.decrypt_user(key, &mut user);
            user.valid_from = user.logins_valid_from();
            user.revision = 0;
            user.updated_at = Timestamp::default();
            user.last_login = LastLogin::default();
            user.weaker_hash = 0;
            user.old_password.since_revision = 0;
            return Ok(Self::User(user_key, user));
        }
        if let Some(set_key) = key::to_rule_set(key) {
            let set = RuleSet {
                revision: 0,
                updated_by: String::new(),
                ..value::decode(bytes)?
            };
            return Ok(Self::RuleSet(set_key, set));
        }
        if let Some(name) = key::name_after(key, &[key::DELETED_NAMESPACES]) {
            return Ok(Self::NamespaceDeletion(name.to_owned(), value::decode(bytes)?));
        }
        Ok(Self::Ban(Box::new(Ban {
            created_by: String::new(),
            files_of: Vec::new(),
            ..value::decode(bytes)?
        })))
    }

    /// The key of the record in the store. A site derives it, so a centre can write no other table.
    pub(crate) fn key(&self) -> Vec<u8> {
        match self {
            Self::Chain(_) => vec![key::COPIED_CHAIN],
            Self::ChainRules(chain, _) => key::chain_rules(chain),
            Self::Authenticator(record, _) => key::authenticator(&record.key.chain, &record.key.id),
            Self::User(user, _) => user_place(user),
            Self::RuleSet(set, _) => key::of_rule_set(set),
            Self::Ban(ban) => key::ban(&ban.namespace, &ban.subject),
            Self::NamespaceDeletion(name, _) => key::deleted_namespace(name),
            Self::FilePiece(piece) => key::file_piece(&piece.owner, &piece.name, piece.number),
        }
    }

    /// `None` for the records that hold in all chains.
    pub(crate) fn chain(&self) -> Option<&str> {
        match self {
            Self::Chain(copied) => Some(&copied.scope.chain),
            Self::ChainRules(chain, _) => Some(chain),
            Self::Authenticator(record, _) => Some(&record.key.chain),
            Self::User(user, _) => Some(&user.chain),
            Self::RuleSet(set, _) => Some(&set.chain),
            Self::FilePiece(piece) => Some(&piece.owner.chain),
            Self::Ban(_) | Self::NamespaceDeletion(..) => None,
        }
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>, StoreError> {
        value::encode_for(NEWEST_VERSION, self)
    }

    /// Decodes a record only if this release understands all of it. An unknown field could be a restriction.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, CopyError> {
        if bytes.len() > MAX_RECORD_BYTES {
            return Err(CopyError::Invalid(format!("a record has {} bytes", bytes.len())));
        }
        let record: Self = value::decode(bytes).map_err(|_| CopyError::Unknown("a record".to_owned()))?;
        let is_whole = record.encode().is_ok_and(|again| again == bytes);
        if !is_whole || !record.rules().iter().all(AclRule::is_understood) {
            return Err(CopyError::Unknown(record.description()));
        }
        if !record.is_valid() {
            return Err(CopyError::Invalid(format!("{} is malformed", record.description())));
        }
        Ok(record)
    }

    /// The names in a key must not contain its separator.
    fn is_valid(&self) -> bool {
        let names = match self {
            Self::Chain(copied) if !copied.is_valid() => return false,
            Self::Chain(_) | Self::ChainRules(..) => ["", ""],
            Self::Authenticator(record, _) if record.key.id.contains('/') => return false,
            Self::Authenticator(record, _) => [record.key.id.as_str(), ""],
            Self::User(user, _) => [user.authenticator.as_str(), &user.user_id],
            Self::RuleSet(set, _) => [set.namespace.as_str(), &set.name],
            Self::Ban(ban) => [ban.namespace.as_str(), ""],
            Self::NamespaceDeletion(name, _) => [name.as_str(), ""],
            Self::FilePiece(piece) => [piece.owner.id.as_str(), &piece.name],
        };
        names.into_iter().chain(self.chain()).all(|name| !name.contains('\0'))
    }

    fn rules(&self) -> &[AclRule] {
        match self {
            Self::ChainRules(_, rules) => &rules.acl,
            Self::User(_, user) => &user.acl,
            Self::RuleSet(_, set) => &set.acl,
            Self::Chain(_)
            | Self::Authenticator(..)
            | Self::Ban(_)
            | Self::NamespaceDeletion(..)
            | Self::FilePiece(_) => &[],
        }
    }

    /// Names the record for people.
    pub fn description(&self) -> String {
        match self {
            Self::Chain(_) => "the scope with its settings".to_owned(),
            Self::ChainRules(..) => "the list of the chain's rules".to_owned(),
            Self::Authenticator(record, _) => format!("the authenticator `{}`", record.key.id),
            Self::User(user, _) => format!("the user `{}`", user.user_id),
            Self::RuleSet(set, _) => format!("the {} `{}`", set.kind.noun(), set.subject()),
            Self::Ban(ban) => format!("the ban of `{}`", ban.subject),
            Self::NamespaceDeletion(name, _) => format!("the namespace `{name}`"),
            Self::FilePiece(piece) => format!("`{}`", piece.name),
        }
    }

    pub(crate) fn secrets(&mut self) -> Vec<SecretField<'_>> {
        match self {
            Self::Authenticator(record, _) => vec![settings(record)],
            Self::User(key, user) => {
                let hashes = std::iter::once(&mut user.password).chain(&mut user.old_password.hash);
                hashes
                    .map(|hash| SecretField::password(user_place(key), hash))
                    .collect()
            }
            Self::Chain(_)
            | Self::ChainRules(..)
            | Self::RuleSet(..)
            | Self::Ban(_)
            | Self::NamespaceDeletion(..)
            | Self::FilePiece(_) => Vec::new(),
        }
    }
}
