//! A configured authenticator, and the port that reports changes of the configuration.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::RULES_MECHANISM;
use super::clock::Timestamp;

/// The chain of every listener without its own chain.
pub const GLOBAL_CHAIN: &str = "global";

/// The mechanism that admits clients without credentials, and the group that has their rules.
pub const ANONYMOUS: &str = "anonymous";

/// The rules that anonymous clients get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnonymousRights {
    /// Only the rules of their group apply.
    OwnRules,
    AllRules,
}

/// The id of an authenticator that is created without one: `mechanism:backend`, or only the mechanism.
pub fn default_id(mechanism: &str, backend: &str) -> String {
    if backend.is_empty() {
        mechanism.to_owned()
    } else {
        format!("{mechanism}:{backend}")
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AuthenticatorKey {
    /// `global` or a listener's id.
    pub chain: String,
    /// The id is unique within the chain.
    pub id: String,
}

/// How a login continues if an authenticator cannot decide.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnFailure {
    /// Ask the next authenticator. The default, as in EMQX.
    #[default]
    Next,
    Deny,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthenticatorRecord {
    pub key: AuthenticatorKey,
    /// `password_based`, `jwt`, `scram`…
    pub mechanism: String,
    /// `built_in_database`, `mysql`…; empty for `jwt`.
    pub backend: String,
    pub enabled: bool,
    /// A JSON object that the backend has validated.
    pub settings: String,
    /// An expression that selects the clients the authenticator applies to; empty for all.
    pub precondition: String,
    pub on_failure: OnFailure,
    /// The longest time for one decision.
    #[serde(with = "crate::auth::encoding::duration")]
    pub timeout: Duration,
    /// Raft index of the last change.
    pub revision: u64,
    pub updated_at: Timestamp,
    pub updated_by: String,
}

impl AuthenticatorRecord {
    /// Stands for the settings on a node that does not have the root key. No backend accepts it.
    pub const SEALED: &str = "$sealed$";
    /// Stands for the settings at a site that does not get their secrets.
    pub const WITHHELD: &str = "$withheld$";

    pub fn is_rule_source(&self) -> bool {
        self.mechanism == RULES_MECHANISM
    }

    /// Whether it checks passwords or SCRAM proofs against users that the cluster stores.
    pub fn is_built_in(&self) -> bool {
        self.backend == "built_in_database"
    }

    /// Whether it gets the password itself, unlike SCRAM or a token.
    pub fn checks_passwords(&self) -> bool {
        self.mechanism == "password_based"
    }

    pub fn checks_certificates(&self) -> bool {
        self.mechanism == "certificate"
    }
}

/// Hides the settings, which may hold secrets.
impl fmt::Debug for AuthenticatorRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthenticatorRecord")
            .field("key", &self.key)
            .field("enabled", &self.enabled)
            .field("revision", &self.revision)
            .finish_non_exhaustive()
    }
}

/// The port to the configured authenticators.
pub trait AuthenticatorFeed: Send + Sync {
    /// All authenticators, grouped by chain, in the order in which they are asked.
    fn authenticators(&self) -> Vec<AuthenticatorRecord>;
    /// Grows with every change of an authenticator.
    fn authenticators_version(&self) -> u64;

    /// The files that a site has from its centre for an authenticator. They take the place of those on its disk.
    fn copied_files(&self, _key: &AuthenticatorKey) -> PublicFiles {
        PublicFiles::new()
    }
}

/// CAs, CRLs and public keys, by their names in the settings, such as `file:ca.crl`.
pub type PublicFiles = BTreeMap<String, Vec<u8>>;

/// The public files that an authenticator uses on this node.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct UsedFiles {
    pub files: PublicFiles,
    /// The settings name a further one, which this node cannot use.
    pub is_incomplete: bool,
}
