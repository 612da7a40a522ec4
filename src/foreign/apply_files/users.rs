//! A line of a file of users, in the form that an import reads.

use std::collections::BTreeMap;

use portcullis_model::auth::{AclRule, RuleAction, RulePermission};
use serde::Serialize;

use crate::users::ForeignUser;

#[derive(Serialize)]
pub(crate) struct UserLine {
    user_id: String,
    #[serde(flatten)]
    password: UserPassword,
    #[serde(skip_serializing_if = "String::is_empty")]
    namespace: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_superuser: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    disabled: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    client_id: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    acl: Vec<RuleObject>,
}

#[derive(Serialize)]
enum UserPassword {
    #[serde(rename = "password")]
    Plain(String),
    #[serde(rename = "password_hash")]
    Hash(String),
}

#[derive(Serialize)]
struct RuleObject {
    permission: RulePermission,
    action: RuleAction,
    topic: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    qos: Vec<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retain: Option<bool>,
}

impl UserLine {
    pub(crate) fn new(user: ForeignUser, namespace: &str) -> Self {
        let password = if user.is_plain {
            UserPassword::Plain(user.password)
        } else {
            UserPassword::Hash(user.password)
        };
        Self {
            user_id: user.user_id,
            password,
            namespace: namespace.to_owned(),
            is_superuser: user.is_superuser,
            disabled: user.disabled,
            client_id: user.client_id,
            attributes: user.attributes,
            acl: user.acl.into_iter().map(RuleObject::from).collect(),
        }
    }
}

impl From<AclRule> for RuleObject {
    fn from(rule: AclRule) -> Self {
        Self {
            permission: rule.permission,
            action: rule.action,
            topic: rule.topic,
            qos: rule.qos,
            retain: rule.retain,
        }
    }
}
