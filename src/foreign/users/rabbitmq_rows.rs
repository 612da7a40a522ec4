//! The rows of RabbitMQ's `definitions.json`, for imports and for migrations.
//!
//! Each field takes any JSON value, because a malformed row can still restrict a user.

use serde::Deserialize;
use serde_json::{Map, Value};

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct RabbitUser {
    pub(crate) name: Value,
    pub(super) password_hash: Value,
    pub(super) hashing_algorithm: Value,
    /// RabbitMQ exports no plain password, but people write one.
    pub(super) password: Value,
    /// Tags are a list, or in old files one string with commas.
    tags: Value,
    limits: Value,
    #[serde(flatten)]
    pub(crate) other_fields: Map<String, Value>,
}

impl RabbitUser {
    pub(super) fn is_well_formed(&self) -> bool {
        let optional = [&self.password_hash, &self.hashing_algorithm, &self.password];
        self.name.is_string() && optional.iter().all(|field| field.is_string() || field.is_null())
    }

    /// Whether the field `tags` has any word, whatever its type is.
    pub(super) fn has_tags(&self) -> bool {
        !self.tags.is_null() && self.tags.to_string().contains(char::is_alphanumeric)
    }

    pub(crate) fn tags(&self) -> Vec<&str> {
        match &self.tags {
            Value::String(joined) => joined.split(',').map(str::trim).filter(|tag| !tag.is_empty()).collect(),
            Value::Array(tags) => tags.iter().filter_map(Value::as_str).collect(),
            _ => Vec::new(),
        }
    }

    pub(crate) fn has_limits(&self) -> bool {
        self.limits.as_object().is_some_and(|limits| !limits.is_empty())
    }
}

/// A row of `permissions` or of `topic_permissions`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct RabbitPermission {
    pub(crate) user: Value,
    pub(crate) vhost: Value,
    pub(crate) write: Value,
    pub(crate) read: Value,
    /// A permission also has `configure`, and a topic permission has `exchange`.
    #[serde(flatten)]
    pub(crate) other_fields: Map<String, Value>,
}
