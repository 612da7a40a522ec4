//! Reads what the definitions say about each user besides its password. A malformed row allows nothing.

use std::collections::{BTreeMap, HashMap};

use serde_json::Value;

use crate::migrate::output::{Output, shortened};

/// Users and permissions are converted. The other sections stay in force at the broker, or describe the export.
const SECTIONS: &[&str] = &[
    "users",
    "permissions",
    "topic_permissions",
    "vhosts",
    "parameters",
    "global_parameters",
    "policies",
    "queues",
    "exchanges",
    "bindings",
    "rabbit_version",
    "rabbitmq_version",
    "product_name",
    "product_version",
    "rabbitmq_definition_format",
    "original_cluster_name",
    "explanation",
];
const USER_FIELDS: &[&str] = &[
    "name",
    "password",
    "password_hash",
    "hashing_algorithm",
    "tags",
    "limits",
];
const PERMISSION_FIELDS: &[&str] = &["user", "vhost", "configure", "write", "read"];
const TOPIC_PERMISSION_FIELDS: &[&str] = &["user", "vhost", "exchange", "write", "read"];

#[derive(Default)]
pub(super) struct Account<'a> {
    /// The number of users with this name.
    pub(super) rows: usize,
    pub(super) tags: Vec<&'a str>,
    pub(super) has_limits: bool,
    /// For each of its virtual hosts, whether everything is allowed there.
    pub(super) hosts: BTreeMap<&'a str, bool>,
}

/// Returns the accounts by their name, and lists what is not understood.
pub(super) fn accounts<'a>(file: &'a Value, output: &mut Output) -> anyhow::Result<HashMap<&'a str, Account<'a>>> {
    list_unknown_keys(file, SECTIONS, "the definitions", output)?;
    let mut accounts: HashMap<_, Account<'_>> = HashMap::new();
    for row in rows(file, "users") {
        list_unknown_keys(row, USER_FIELDS, "a user", output)?;
        let Some(name) = text(row, "name") else {
            continue;
        };
        let account = accounts.entry(name).or_default();
        account.rows += 1;
        account.tags = tags(row);
        account.has_limits = row
            .get("limits")
            .and_then(Value::as_object)
            .is_some_and(|limits| !limits.is_empty());
    }
    for (number, row) in (1..).zip(rows(file, "permissions")) {
        list_unknown_keys(row, PERMISSION_FIELDS, "a permission", output)?;
        let account = text(row, "user").and_then(|name| accounts.get_mut(name));
        if let Some(account) = account
            && let Some(host) = text(row, "vhost")
        {
            // RabbitMQ imports these rows in no fixed order, so the narrower of two counts.
            let is_open = account.hosts.entry(host).or_insert(true);
            *is_open &= allows_all(row, &["configure", "write", "read"]);
        } else {
            output.loss(format!(
                "Row {number} of `permissions` is left out: it names no user of this file, or no `vhost`."
            ))?;
        }
    }
    for (number, row) in (1..).zip(rows(file, "topic_permissions")) {
        list_unknown_keys(row, TOPIC_PERMISSION_FIELDS, "a topic permission", output)?;
        let Some(account) = text(row, "user").and_then(|name| accounts.get_mut(name)) else {
            output.loss(format!(
                "Row {number} of `topic_permissions` is left out: it names no user of this file."
            ))?;
            continue;
        };
        for (host, is_open) in &mut account.hosts {
            if text(row, "vhost").is_none_or(|named| named == *host) {
                *is_open &= allows_all(row, &["write", "read"]);
            }
        }
    }
    Ok(accounts)
}

fn list_unknown_keys(object: &Value, known: &[&str], owner: &str, output: &mut Output) -> anyhow::Result<()> {
    let Some(fields) = object.as_object() else {
        return Ok(());
    };
    for key in fields.keys().filter(|key| !known.contains(&key.as_str())) {
        output.loss(format!(
            "`{}` of {owner} is not understood, and is left out: check whether it denies anything.",
            shortened(key)
        ))?;
    }
    Ok(())
}

/// Tags are a list, or in old files one string with commas.
fn tags(user: &Value) -> Vec<&str> {
    if let Some(joined) = text(user, "tags") {
        return joined.split(',').map(str::trim).filter(|tag| !tag.is_empty()).collect();
    }
    rows(user, "tags").iter().filter_map(Value::as_str).collect()
}

fn allows_all(permission: &Value, rights: &[&str]) -> bool {
    rights
        .iter()
        .all(|right| matches!(text(permission, right), Some(".*" | "^.*$" | "^.*")))
}

fn rows<'a>(object: &'a Value, key: &str) -> &'a [Value] {
    object.get(key).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn text<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object.get(key)?.as_str()
}
