//! The content of a YAML file of `apply`.

use std::collections::BTreeMap;

use portcullis_model::auth::{AclRule, RulePermission};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::authenticator::AuthenticatorEntry;
use crate::yaml;

/// The fields stand in the order in which they are written.
#[derive(Default, Serialize)]
pub struct ApplyFile {
    /// The revision at which `dump` has read the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cluster_id: String,
    /// The cluster settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settings: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sign_in: Option<Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sites: Vec<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chain: Option<String>,
    /// `migrate` has written the file.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub migrated: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authenticators: Option<Vec<AuthenticatorEntry>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rules: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub no_match: Option<RulePermission>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forgotten: Option<Forgotten>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_id_prefix: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant_topics: Option<TenantTopics>,
    /// The rules of each group.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<String, Vec<String>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub namespaces: BTreeMap<String, NamespaceEntry>,
    /// The name of the file with the rules of user names and client IDs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name_rules: Option<String>,
    /// The name of the file with the bans.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bans: Option<String>,
}

impl ApplyFile {
    pub fn to_yaml(&self) -> serde_json::Result<String> {
        Ok(yaml::write(&serde_json::to_value(self)?))
    }
}

/// The keys of an [`ApplyFile`]. `apply` reads a file key by key, to report all mistakes in the order of their lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileKey {
    Revision,
    ClusterId,
    Settings,
    SignIn,
    Sites,
    Chain,
    Authenticators,
    Rules,
    NoMatch,
    Forgotten,
    ClientIdPrefix,
    TenantTopics,
    Groups,
    Namespaces,
    NameRules,
    Bans,
    Migrated,
}

impl FileKey {
    pub const NAMES: [&str; 17] = [
        "revision",
        "cluster_id",
        "settings",
        "sign_in",
        "sites",
        "chain",
        "authenticators",
        "rules",
        "no_match",
        "forgotten",
        "client_id_prefix",
        "tenant_topics",
        "groups",
        "namespaces",
        "name_rules",
        "bans",
        "migrated",
    ];

    pub fn parse(name: &str) -> Option<Self> {
        Self::deserialize(Value::from(name)).ok()
    }
}

/// Whether tenants get the topics of rules such as `status/${username}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TenantTopics {
    Apart,
    Shared,
}

/// What a client may do if the nodes have forgotten its login.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Forgotten {
    Least,
    Deny,
}

impl Forgotten {
    pub fn parse(word: &str) -> Option<Self> {
        match word {
            "least" => Some(Self::Least),
            "deny" => Some(Self::Deny),
            _ => None,
        }
    }
}

#[derive(Default, Serialize)]
pub struct NamespaceEntry {
    /// The rules of each group in the namespace.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<String, Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rules: Option<Vec<String>>,
}

/// Writes each rule as one line of text.
pub fn rule_lines(rules: &[AclRule]) -> Vec<String> {
    rules.iter().map(ToString::to_string).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_that_is_written_can_be_read() {
        let file = ApplyFile {
            revision: Some(1),
            cluster_id: "a".into(),
            settings: Some(Value::Null),
            sign_in: Some(Value::Null),
            sites: vec![Value::Null],
            chain: Some("a".into()),
            migrated: true,
            authenticators: Some(Vec::new()),
            rules: Some(Vec::new()),
            no_match: Some(RulePermission::Deny),
            forgotten: Some(Forgotten::Deny),
            client_id_prefix: Some("a".into()),
            tenant_topics: Some(TenantTopics::Shared),
            groups: [("a".into(), Vec::new())].into(),
            namespaces: [("a".into(), NamespaceEntry::default())].into(),
            name_rules: Some("a".into()),
            bans: Some("a".into()),
        };
        let written = yaml::read(&file.to_yaml().unwrap()).unwrap().value;
        assert_eq!(written.as_object().unwrap().len(), FileKey::NAMES.len());
        for name in FileKey::NAMES {
            assert!(written.get(name).is_some() && FileKey::parse(name).is_some(), "{name}");
        }
    }
}
