//! The files of name rules and of bans, which have a JSON object on each line.

use portcullis_model::auth::{AclRule, NameKind};
use serde::{Deserialize, Serialize};

/// Whom the rules or the ban of a line are for.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ListedName {
    Username(String),
    ClientId(String),
    /// An IP address or a network can be banned, but has no rules.
    Address(String),
}

impl ListedName {
    pub(crate) fn new(kind: NameKind, name: &str) -> Self {
        match kind {
            NameKind::Username => Self::Username(name.to_owned()),
            NameKind::ClientId => Self::ClientId(name.to_owned()),
        }
    }

    pub fn as_str(&self) -> &str {
        match self {
            Self::Username(text) | Self::ClientId(text) | Self::Address(text) => text,
        }
    }
}

/// The key of this kind of name in a line.
pub(crate) const fn name_key(kind: NameKind) -> &'static str {
    match kind {
        NameKind::Username => "username",
        NameKind::ClientId => "client_id",
    }
}

#[derive(Serialize)]
pub(crate) struct NameRulesLine {
    #[serde(flatten)]
    pub(crate) name: ListedName,
    pub(crate) rules: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) namespace: String,
}

#[derive(Serialize)]
pub(crate) struct BanLine {
    #[serde(flatten)]
    pub(crate) name: ListedName,
    pub(crate) reason: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) until: Option<String>,
}

/// A line as it is read. It has the keys of both kinds of files, so that `apply` can explain a line in the wrong file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Line {
    #[serde(default)]
    pub namespace: String,
    username: Option<String>,
    client_id: Option<String>,
    address: Option<String>,
    pub rules: Option<Vec<String>>,
    pub until: Option<String>,
    pub reason: Option<String>,
    pub spares_tenants: Option<bool>,
}

impl Line {
    pub fn parse(json: &str) -> Result<Self, String> {
        serde_json::from_str(json).map_err(|error| {
            // The parser sees one line of the file, so its position would mislead.
            let position = format!(" at line {} column {}", error.line(), error.column());
            let why = error.to_string();
            format!("each line must be one JSON object: {}", why.trim_end_matches(&position))
        })
    }

    /// Returns `None` unless the line has exactly one name.
    pub fn name(&self) -> Option<ListedName> {
        match (&self.username, &self.client_id, &self.address) {
            (Some(name), None, None) => Some(ListedName::Username(name.clone())),
            (None, Some(id), None) => Some(ListedName::ClientId(id.clone())),
            (None, None, Some(address)) => Some(ListedName::Address(address.clone())),
            _ => None,
        }
    }

    pub fn parsed_rules(&self) -> Result<Vec<AclRule>, String> {
        self.rules.iter().flatten().map(|rule| rule.parse()).collect()
    }
}
