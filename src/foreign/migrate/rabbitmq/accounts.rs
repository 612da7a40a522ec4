//! Reads what the definitions say about each user besides its password. A malformed row allows nothing.

use std::collections::BTreeMap;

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

/// The regular expressions of a user in one virtual host.
#[derive(Default, PartialEq, Eq)]
pub(super) struct HostAccess {
    pub(super) configure: String,
    pub(super) resources: WriteAndRead,
    /// The topic permissions by their exchange. A malformed row can be about any, and has `None`.
    pub(super) topics: BTreeMap<Option<String>, WriteAndRead>,
}

/// RabbitMQ takes an empty expression for one that matches no name.
#[derive(Default, PartialEq, Eq)]
pub(super) struct WriteAndRead {
    pub(super) write: String,
    pub(super) read: String,
}

impl WriteAndRead {
    fn of(row: &RabbitPermission) -> Self {
        Self {
            write: expression(&row.write),
            read: expression(&row.read),
        }
    }
}

fn expression(field: &Value) -> String {
    field.as_str().unwrap_or_default().to_owned()
}

/// RabbitMQ imports its rows in no fixed order, so two that differ allow nothing. Returns whether they do.
fn insert_or_clear<K: Ord, V: Default + PartialEq>(rows: &mut BTreeMap<K, V>, key: K, row: V) -> bool {
    let differs = rows.get(&key).is_some_and(|earlier| *earlier != row);
    rows.insert(key, if differs { V::default() } else { row });
    differs
}

type AccountsByName = BTreeMap<String, RabbitAccount>;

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
            let access = HostAccess {
                configure: row.other_fields.get("configure").map(expression).unwrap_or_default(),
                resources: WriteAndRead::of(&row),
                topics: BTreeMap::new(),
            };
            if insert_or_clear(&mut account.hosts, host.to_owned(), access) {
                output.loss(format!(
                    "Row {number} of `permissions` contradicts an earlier one, so neither allows anything."
                ))?;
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
        let exchange = row.other_fields.get("exchange").and_then(Value::as_str);
        for (host, access) in &mut account.hosts {
            if row.vhost.as_str().is_none_or(|named| named == host)
                && insert_or_clear(&mut access.topics, exchange.map(str::to_owned), WriteAndRead::of(&row))
            {
                output.loss(format!(
                    "Row {number} of `topic_permissions` contradicts an earlier one, so neither allows anything."
                ))?;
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
