//! Makes a chain of RabbitMQ's users.

use std::path::Path;

use anyhow::anyhow;
use portcullis_model::auth::{AclRule, GLOBAL_CHAIN, RABBITMQ_TAGS_ATTRIBUTE, RuleAction, RulePermission};
use portcullis_model::text;
use portcullis_model::text::shown_path;

use super::accounts::{HostAccess, RabbitAccount, read_accounts};
use crate::apply_files::AuthenticatorEntry;
use crate::migrate::file_kind::FileKind;
use crate::migrate::input::{read_entries, read_text};
use crate::migrate::output::{BROKER_FILE, MigratedChain, MigrationOutput, can_log_in, shortened};
use crate::migrate::rules::{TopicSyntax, convert};
use crate::users::{ForeignEntry, ForeignFormat, ForeignUser, MAX_DOCUMENT_BYTES};

const USERS: &str = "users.ndjson";
const DEFINITIONS: FileKind = FileKind::Users(ForeignFormat::RabbitMq);
/// The adapter passes only these tags to RabbitMQ.
const TAGS: [&str; 5] = [
    "administrator",
    "impersonator",
    "management",
    "monitoring",
    "policymaker",
];
const COMMON_LOSSES: [&str; 3] = [
    "Routing keys that begin with `$` are refused, also for a user that had `.*`. Add a rule for each first word \
     that your clients use, such as `allow all $aws/#`.",
    "Users and permissions that `rabbitmqctl`, the management API or `load_definitions` set no longer count, and \
     RabbitMQ reports no error. Use `portcullis user` or the API instead.",
    "rabbitmq.conf is not read: logins through LDAP, OAuth 2 or certificates are not carried over. Anonymous MQTT \
     clients work only if their default user does.",
];
const BROKER_LINES: &str = "\
auth_backends.1 = http
auth_http.http_method = post
auth_http.user_path = http://portcullis:KEY@127.0.0.1:7603/rabbitmq/user
auth_http.vhost_path = http://portcullis:KEY@127.0.0.1:7603/rabbitmq/vhost
auth_http.resource_path = http://portcullis:KEY@127.0.0.1:7603/rabbitmq/resource
auth_http.topic_path = http://portcullis:KEY@127.0.0.1:7603/rabbitmq/topic";

pub fn rabbitmq(path: &Path, output: &mut MigrationOutput) -> anyhow::Result<()> {
    output.record_read(path);
    for loss in COMMON_LOSSES {
        output.loss(loss)?;
    }
    convert_users(path, output).map_err(|error| DEFINITIONS.explain(path, error))?;
    write_broker_lines(output)?;
    let name = output.main_chain().to_owned();
    let authenticators = vec![AuthenticatorEntry::built_in(USERS)];
    output.chain(MigratedChain {
        name,
        authenticators,
        ..MigratedChain::default()
    })
}

fn convert_users(path: &Path, output: &mut MigrationOutput) -> anyhow::Result<()> {
    let content = read_text(path, MAX_DOCUMENT_BYTES)?;
    let entries = read_entries(ForeignFormat::RabbitMq, path, &content)?;
    if !entries.iter().any(|entry| matches!(entry, ForeignEntry::User { .. })) {
        DEFINITIONS.refuse_other(path)?;
    }
    let file = text::parse_json(&content).map_err(|error| anyhow!("`{}` {error}", shown_path(path)))?;
    let mut accounts = read_accounts(&file, output)?;
    let mut has_login = false;
    let mut has_rules = false;
    for entry in entries {
        match entry {
            ForeignEntry::User { mut user, .. } => {
                // A repeated user is written once.
                let Some(account) = accounts.remove(user.user_id.as_str()) else {
                    continue;
                };
                permit(&mut user, &account, output)?;
                add_details(&mut user, &account, output)?;
                if can_log_in(&user) {
                    has_login = true;
                    has_rules |= !user.acl.is_empty();
                }
                output.user(USERS, "", user)?;
            }
            ForeignEntry::Refused { line, user_id, why } if user_id.is_empty() => {
                output.loss(format!("Row {line} of `users` is left out: it {why}."))?;
            }
            ForeignEntry::Refused { user_id, why, .. } => {
                output.loss(format!("The user `{user_id}` is left out: it {why}."))?;
            }
            // The notes describe an import, which takes no permissions or tags.
            ForeignEntry::Note(_) | ForeignEntry::PlaceholderNote(_) => {}
        }
    }
    if !has_login {
        output.no_client_works(
            "Every user is disabled or left out. The list of losses says why, and what each one needs.",
        )?;
    } else if !has_rules {
        output.no_client_works(
            "No enabled user has a rule, because only the permission `.*` translates. Add rules for their topics, \
             queues and exchanges.",
        )?;
    }
    Ok(())
}

/// RabbitMQ names no listener, so its key selects the chain.
fn write_broker_lines(output: &mut MigrationOutput) -> anyhow::Result<()> {
    let chain = output.main_chain();
    let key = if chain == GLOBAL_CHAIN {
        "# The key: portcullis operator create rabbitmq --role client".to_owned()
    } else {
        format!("# The key selects the chain: portcullis operator create rabbitmq --role client --chain {chain}")
    };
    output.line(
        BROKER_FILE,
        &"# For rabbitmq.conf, after `rabbitmq-plugins enable rabbitmq_auth_backend_http`.",
    )?;
    output.line(BROKER_FILE, &key)?;
    output.line(BROKER_FILE, &BROKER_LINES)?;
    output.must_remove(
        "All other `auth_backends` in rabbitmq.conf and advanced.config. If `internal` stays, a user that Portcullis \
         refuses logs in with its old password and permissions.",
    )
}

fn add_details(user: &mut ForeignUser, account: &RabbitAccount, output: &mut MigrationOutput) -> anyhow::Result<()> {
    let name = &user.user_id;
    if account.rows > 1 {
        user.disabled = true;
        output.loss(format!("The user `{name}` is disabled, because it is there twice."))?;
    }
    let mut tags = Vec::new();
    for tag in account.tags.iter().map(String::as_str) {
        if !TAGS.contains(&tag) {
            output.loss(format!(
                "The tag `{}` is left out: only RabbitMQ's own five tags reach the broker.",
                shortened(tag)
            ))?;
        } else if !tags.contains(&tag) {
            tags.push(tag);
        }
    }
    if !tags.is_empty() {
        user.attributes
            .insert(RABBITMQ_TAGS_ATTRIBUTE.to_owned(), tags.join(","));
    }
    if account.has_limits {
        output.loss(format!(
            "The limits of the user `{name}` are left out: they are the broker's, so keep this user there."
        ))?;
    }
    Ok(())
}

/// Rules hold for all virtual hosts alike, and every user may connect to `/`.
fn permit(user: &mut ForeignUser, account: &RabbitAccount, output: &mut MigrationOutput) -> anyhow::Result<()> {
    let name = &user.user_id;
    if user.disabled {
        output.loss(format!(
            "The user `{name}` is disabled, because by default RabbitMQ accepts it only from its own machine. If \
             your clients use it, give it a secret password and enable it."
        ))?;
    }
    match account.hosts.get("/") {
        None => {
            user.disabled = true;
            output.loss(format!(
                "The user `{name}` is disabled: it had no permission for the virtual host `/`, which is open \
                 to every user here. Give it rules and enable it."
            ))
        }
        Some(HostAccess::Limited) => {
            output.loss(
                "Every user that can log in may use the MQTT queues of its client ID and declare queues that the \
                 server names, even if its regular expressions did not allow that.",
            )?;
            output.loss(format!(
                "The user `{name}` can log in, but has no rules and no virtual host besides `/`: its regular \
                 expressions do not translate."
            ))
        }
        Some(HostAccess::Everything) => allow_everything(user, account, output),
    }
}

/// Allows all topics, queues and exchanges, and each virtual host in which the user had no limit.
fn allow_everything(
    user: &mut ForeignUser,
    account: &RabbitAccount,
    output: &mut MigrationOutput,
) -> anyhow::Result<()> {
    user.acl = ["#", "$queue/#", "$exchange/#"]
        .map(|topic| AclRule::new(RulePermission::Allow, RuleAction::All, topic))
        .into();
    for (host, access) in &account.hosts {
        if host == "/" {
            continue;
        }
        let wanted = AclRule::new(RulePermission::Allow, RuleAction::All, format!("$vhost/{host}"));
        if *access == HostAccess::Everything
            && !host.contains(['+', '#'])
            && let Some(rule) = convert(wanted, TopicSyntax::Plain).into_rule()
        {
            user.acl.push(rule);
        } else {
            output.loss(format!(
                "The user `{}` loses the virtual host `{host}`: its regular expressions do not translate.",
                user.user_id
            ))?;
        }
    }
    Ok(())
}
