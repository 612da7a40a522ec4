//! Reads what the definitions say about each user besides its password. A malformed row allows nothing.

use std::collections::{BTreeMap, HashMap};

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::migrate::output::{MigrationOutput, shortened};
use crate::users::{RabbitPermission, RabbitUser};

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

#[derive(Default)]
pub(super) struct RabbitAccount {
    /// The number of users with this name.
    pub(super) rows: usize,
    pub(super) tags: Vec<String>,
    pub(super) has_limits: bool,
    /// The virtual hosts that the user has a permission for.
    pub(super) hosts: BTreeMap<String, HostAccess>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HostAccess {
    Everything,
    /// Regular expressions limit the user, and they cannot be converted.
    Limited,
}

type AccountsByName = HashMap<String, RabbitAccount>;

/// Reads the accounts, and lists what is not understood.
pub(super) fn read_accounts(file: &Value, output: &mut MigrationOutput) -> anyhow::Result<AccountsByName> {
    if let Some(sections) = file.as_object() {
        list_unknown_keys(sections, SECTIONS, "the definitions", output)?;
    }
    let mut accounts = AccountsByName::new();
    for user in rows::<RabbitUser>(file, "users") {
        list_unknown_keys(&user.other_fields, &[], "a user", output)?;
        let Some(name) = user.name.as_str() else {
            continue;
        };
        let account = accounts.entry(name.to_owned()).or_default();
        account.rows += 1;
        account.tags = user.tags().into_iter().map(str::to_owned).collect();
        account.has_limits = user.has_limits();
    }
    add_permissions(file, &mut accounts, output)?;
    add_topic_permissions(file, &mut accounts, output)?;
    Ok(accounts)
}

fn add_permissions(file: &Value, accounts: &mut AccountsByName, output: &mut MigrationOutput) -> anyhow::Result<()> {
    for (number, row) in (1..).zip(rows::<RabbitPermission>(file, "permissions")) {
        list_unknown_keys(&row.other_fields, &["configure"], "a permission", output)?;
        if let Some(account) = row.user.as_str().and_then(|name| accounts.get_mut(name))
            && let Some(host) = row.vhost.as_str()
        {
            // RabbitMQ imports these rows in no fixed order, so the narrower of two counts.
            let access = account.hosts.entry(host.to_owned()).or_insert(HostAccess::Everything);
            if !row.configures_all() || !row.reads_and_writes_all() {
                *access = HostAccess::Limited;
            }
        } else {
            output.loss(format!(
                "Row {number} of `permissions` is left out: it names no user of this file, or no `vhost`."
            ))?;
        }
    }
    Ok(())
}

fn add_topic_permissions(
    file: &Value,
    accounts: &mut AccountsByName,
    output: &mut MigrationOutput,
) -> anyhow::Result<()> {
    for (number, row) in (1..).zip(rows::<RabbitPermission>(file, "topic_permissions")) {
        list_unknown_keys(&row.other_fields, &["exchange"], "a topic permission", output)?;
        let Some(account) = row.user.as_str().and_then(|name| accounts.get_mut(name)) else {
            output.loss(format!(
                "Row {number} of `topic_permissions` is left out: it names no user of this file."
            ))?;
            continue;
        };
        for (host, access) in &mut account.hosts {
            if !row.reads_and_writes_all() && row.vhost.as_str().is_none_or(|named| named == host) {
                *access = HostAccess::Limited;
            }
        }
    }
    Ok(())
}

fn list_unknown_keys(
    fields: &Map<String, Value>,
    known: &[&str],
    owner: &str,
    output: &mut MigrationOutput,
) -> anyhow::Result<()> {
    for key in fields.keys().filter(|key| !known.contains(&key.as_str())) {
        output.loss(format!(
            "`{}` of {owner} is not understood, and is left out: check whether it denies anything.",
            shortened(key)
        ))?;
    }
    Ok(())
}

/// The rows of a section. A row that is no object counts as one without fields.
fn rows<T: DeserializeOwned + Default>(file: &Value, section: &str) -> impl Iterator<Item = T> {
    let rows = file.get(section).and_then(Value::as_array).into_iter().flatten();
    rows.map(|row| T::deserialize(row).unwrap_or_default())
}
