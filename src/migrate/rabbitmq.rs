//! RabbitMQ's `definitions.json`: users with their tags, and permissions that allow everything.

use std::collections::HashMap;
use std::path::Path;

use anyhow::anyhow;
use serde::Deserialize;
use serde_json::{Value, json};

use super::input::{MAX_DOCUMENT_BYTES, read_entries, read_text};
use super::output::{BROKER_FILE, Chain, Output};
use super::rules::{convert, rule};
use crate::admin::{ForeignEntry, ForeignFormat, ForeignUser};
use crate::auth::GLOBAL_CHAIN;
use crate::text::{self, shown_path};

const USERS: &str = "users.ndjson";
const BROKER_LINES: &str = "\
# For rabbitmq.conf, after `rabbitmq-plugins enable rabbitmq_auth_backend_http`.
# The key: portcullis operator create rabbitmq --role client
auth_backends.1 = http
auth_http.http_method = post
auth_http.user_path = http://portcullis:KEY@127.0.0.1:7603/rabbitmq/user
auth_http.vhost_path = http://portcullis:KEY@127.0.0.1:7603/rabbitmq/vhost
auth_http.resource_path = http://portcullis:KEY@127.0.0.1:7603/rabbitmq/resource
auth_http.topic_path = http://portcullis:KEY@127.0.0.1:7603/rabbitmq/topic";

#[derive(Default, Deserialize)]
#[serde(default)]
struct Definitions {
    users: Vec<User>,
    permissions: Vec<Permission>,
    topic_permissions: Vec<Permission>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct User {
    name: String,
    /// A list, or in old files a text.
    tags: Value,
    limits: Value,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Permission {
    user: String,
    vhost: String,
    configure: String,
    write: String,
    read: String,
}

fn allows_all(pattern: &str) -> bool {
    matches!(pattern, ".*" | "^.*$" | "^.*")
}

pub fn rabbitmq(path: &Path, output: &mut Output) -> anyhow::Result<()> {
    let content = read_text(path, MAX_DOCUMENT_BYTES)?;
    let entries = read_entries(ForeignFormat::RabbitMq, path, &content)?;
    let json = text::parse_json(&content).map_err(|error| anyhow!("`{}` {error}", shown_path(path)))?;
    let file = Definitions::deserialize(json)
        .map_err(|error| anyhow!("`{}`: {}", shown_path(path), text::without_value(&error.to_string())))?;
    let given: HashMap<_, _> = file.users.iter().map(|user| (user.name.as_str(), user)).collect();
    // For each user and virtual host, whether everything is allowed.
    let mut hosts: HashMap<&str, Vec<(&str, bool)>> = HashMap::new();
    for one in &file.permissions {
        hosts.entry(&one.user).or_default().push((
            &one.vhost,
            [&one.configure, &one.write, &one.read]
                .iter()
                .all(|pattern| allows_all(pattern)),
        ));
    }
    for one in file
        .topic_permissions
        .iter()
        .filter(|one| !allows_all(&one.write) || !allows_all(&one.read))
    {
        hosts
            .get_mut(one.user.as_str())
            .into_iter()
            .flatten()
            .for_each(|(host, is_open)| *is_open &= *host != one.vhost);
    }
    for entry in entries {
        match entry {
            ForeignEntry::User { mut user, .. } => {
                let hosts = hosts.get(user.user_id.as_str()).map_or(&[][..], Vec::as_slice);
                permit(&mut user, hosts, output)?;
                if let Some(given) = given.get(user.user_id.as_str()) {
                    let tags = given
                        .tags
                        .as_array()
                        .map_or_else(|| vec![&given.tags], |tags| tags.iter().collect());
                    let tags = tags.into_iter().filter_map(Value::as_str).collect::<Vec<_>>().join(",");
                    user.attributes
                        .extend((!tags.is_empty()).then(|| ("rabbitmq_tags".to_owned(), tags)));
                    if given.limits.as_object().is_some_and(|limits| !limits.is_empty()) {
                        output.loss(format!(
                            "The limits of the user `{}` are left out: they are the broker's.",
                            user.user_id
                        ))?;
                    }
                }
                output.user(USERS, "", user)?;
            }
            ForeignEntry::Refused { user_id, why, .. } => {
                output.loss(format!("The user `{user_id}` is left out: it {why}."))?
            }
            // They describe an import, which takes no permissions or tags.
            ForeignEntry::Note(_) => {}
        }
    }
    output.line(BROKER_FILE, &BROKER_LINES)?;
    let authenticators = vec![json!({"mechanism": "password_based", "backend": "built_in_database", "users": [USERS]})];
    output.chain(Chain {
        name: GLOBAL_CHAIN.into(),
        authenticators,
        ..Chain::default()
    })
}

/// Rules hold for all virtual hosts alike, and every user may connect to `/`.
fn permit(user: &mut ForeignUser, hosts: &[(&str, bool)], output: &mut Output) -> anyhow::Result<()> {
    let name = &user.user_id;
    if user.disabled {
        output.loss(format!(
            "The user `{name}` is disabled, because RabbitMQ accepts it only from its own machine."
        ))?;
    }
    match hosts.iter().find(|(host, _)| *host == "/") {
        None => {
            user.disabled = true;
            output.loss(format!("The user `{name}` is disabled: it had no permission for the virtual host `/`, which is open to every user here. Give it rules and enable it."))
        }
        Some((_, false)) => output.loss(format!(
            "The user `{name}` can log in, but has no rules: its regular expressions do not translate."
        )),
        Some((_, true)) => {
            user.acl = ["#", "$queue/#", "$exchange/#"]
                .map(|topic| rule(true, "all", topic))
                .into();
            for (host, is_open) in hosts.iter().filter(|(host, _)| *host != "/") {
                match convert(rule(true, "all", &format!("$vhost/{host}")), false)
                    .rule
                    .filter(|_| *is_open && !host.contains(['+', '#']))
                {
                    Some(rule) => user.acl.push(rule),
                    None => output.loss(format!(
                        "The user `{name}` loses the virtual host `{host}`: its regular expressions do not translate."
                    ))?,
                }
            }
            Ok(())
        }
    }
}
