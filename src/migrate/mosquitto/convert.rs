//! Makes a chain of the settings of each listener.

use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use serde_json::{Value, json};

use super::acl_file::{self, Dialect};
use super::config::Settings;
use super::{go_auth, users};
use crate::auth::{AclRule, GLOBAL_CHAIN};
use crate::migrate::output::{BROKER_FILE, Chain, Output, in_file_name};
use crate::text::shown_path;

const SCHEMES: [&str; 3] = ["$6$", "$7$", "$argon2id$"];
/// Mosquitto denies such clients every pattern, also those without a placeholder.
const NO_WILDCARDS: &str = "!regex_match(username, '[+#]') && !regex_match(clientid, '[+#]')";
/// Settings that limit clients, and stay with the broker or are lost.
const NOT_CARRIED: [(&str, &str); 4] = [
    ("allow_anonymous", "clients without a known user name are denied"),
    (
        "psk_file",
        "the broker keeps checking these keys, and their clients get only the rules",
    ),
    (
        "use_identity_as_username",
        "the broker keeps checking certificates, and their clients get only the rules",
    ),
    (
        "use_subject_as_username",
        "the broker keeps checking certificates, and their clients get only the rules",
    ),
];

pub fn mosquitto(path: &Path, output: &mut Output) -> anyhow::Result<()> {
    let listeners = Settings::read(path)?.by_listener();
    let (is_single, mut has_any) = (listeners.len() == 1, false);
    output.line(
        BROKER_FILE,
        &"# For mosquitto.conf. The key: portcullis operator create mosquitto --role client",
    )?;
    for (port, settings) in listeners {
        let name = if is_single {
            GLOBAL_CHAIN.to_owned()
        } else {
            format!("mosquitto:{port}")
        };
        has_any |= listener(&name, &settings, output)?;
    }
    ensure!(
        has_any,
        "`{}` has no `password_file`, `acl_file`, dynamic security or go-auth, so there is nothing to migrate",
        shown_path(path)
    );
    if !is_single {
        output.chain(Chain {
            name: GLOBAL_CHAIN.into(),
            ..Chain::default()
        })?;
    }
    Ok(())
}

pub(super) fn built_in(users_file: &str) -> Value {
    json!({"mechanism": "password_based", "backend": "built_in_database", "users": [users_file]})
}

/// Returns whether it has anything to migrate.
fn listener(name: &str, settings: &Settings, output: &mut Output) -> anyhow::Result<bool> {
    let suffix = if name == GLOBAL_CHAIN {
        String::new()
    } else {
        format!("-{}", in_file_name(name))
    };
    let users_file = format!("users{suffix}.ndjson");
    let mut chain = Chain {
        name: name.to_owned(),
        name_rules: format!("name-rules{suffix}.ndjson"),
        ..Chain::default()
    };
    let (passwords, acl) = (settings.get("password_file"), settings.get("acl_file"));
    if let Some(second) = ["password_file", "acl_file"]
        .iter()
        .find_map(|name| settings.0.iter().filter(|setting| setting.name == *name).nth(1))
    {
        bail!(
            "{}: `{}` is there twice, which Mosquitto refuses too",
            second.place,
            second.name
        );
    }
    let plugins: Vec<_> = settings
        .0
        .iter()
        .filter(|setting| ["plugin", "auth_plugin", "global_plugin"].contains(&setting.name.as_str()))
        .collect();
    let dynamic = plugins.iter().find(|plugin| plugin.value.contains("dynamic_security"));
    let has_go_auth = settings.option("backends").is_some();
    if let Some(other) = plugins
        .iter()
        .find(|plugin| !plugin.value.contains("dynamic_security") && (!has_go_auth || plugins.len() > 1))
    {
        bail!(
            "{}: what this plugin denies is not known. If it checks no logins or topics, remove it from a copy of the file",
            other.place
        );
    }
    ensure!(
        usize::from(passwords.is_some() || acl.is_some()) + usize::from(dynamic.is_some()) + usize::from(has_go_auth)
            <= 1,
        "the configuration combines plugins with each other or with `password_file` or `acl_file`, and each can deny what the other allows: migrate copies that have one of them"
    );

    let mut has_patterns = false;
    if let Some(plugin) = dynamic {
        let file = settings
            .option("config_file")
            .with_context(|| format!("{}: the plugin has no `plugin_opt_config_file`", plugin.place))?;
        has_patterns = users::dynamic_security(&file.file()?, &users_file, &mut chain, output)?;
    } else if has_go_auth {
        go_auth::convert(settings, &users_file, &mut chain, output)?;
    } else if passwords.is_none() && acl.is_none() {
        output.loss(format!(
            "The listener of `{name}` checks nothing, and has no chain: leave it without the plugin."
        ))?;
        return Ok(false);
    } else {
        passwords
            .map(|file| users::password_file(&file.file()?, &SCHEMES, &users_file, output))
            .transpose()?;
        acl.map(|file| acl_file::convert_file(&file.file()?, Dialect::Mosquitto, &mut chain, output))
            .transpose()?;
        (chain.allows_no_match, has_patterns) = (acl.is_none(), chain.rules.iter().any(AclRule::allows));
    }
    if chain.authenticators.is_empty() {
        chain.authenticators.push(built_in(&users_file));
    }
    if has_patterns {
        for fields in chain.authenticators.iter_mut().filter_map(Value::as_object_mut) {
            fields.insert("precondition".into(), NO_WILDCARDS.into());
        }
        output.loss("Clients with `+` or `#` in their user name or client ID cannot log in; Mosquitto denied them the patterns.")?;
    }
    if has_patterns || chain.rules.iter().any(|rule| rule.topic.contains("${")) {
        output.loss("A pattern allows nothing if its user name or client ID contains `/` or begins with `$`.")?;
    }
    if chain.allows_no_match {
        output.loss(format!(
            "Nothing limits the topics of `{name}`, as before: its clients may use all."
        ))?;
    }
    // The plugins compare `$share/GROUP/` as a part of the topic, and rules here ignore it.
    let shares = plugins.is_empty() || chain.allows_no_match;
    if !shares {
        output.loss("Shared subscriptions are refused. To allow them wherever the plain subscription is allowed, remove `plugin_opt_shared_subscriptions`.")?;
    }
    // Only `acl_file` accepts every subscription and then checks each message.
    let filters = acl.is_some();
    if filters {
        output.loss("A subscription is refused if the client may read none of its topics, and a shared one unless it may read all. Mosquitto accepted them and held back the messages.")?;
    }
    for (setting, effect) in NOT_CARRIED
        .iter()
        .filter_map(|(name, effect)| Some((settings.get(name).filter(|setting| setting.value != "false")?, effect)))
    {
        output.loss(format!("{}: `{}`: {effect}.", setting.place, setting.name))?;
    }

    let replaced: Vec<_> = passwords
        .into_iter()
        .chain(acl)
        .chain(plugins)
        .map(|setting| format!("`{}` ({})", setting.name, setting.place))
        .collect();
    let listener = if name == GLOBAL_CHAIN {
        String::new()
    } else {
        format!("\nplugin_opt_listener {name}")
    };
    let lines = format!(
        "\n# In place of {}, and the options of such a plugin:\nplugin /usr/local/lib/mosquitto/portcullis.so\nplugin_opt_url http://127.0.0.1:7603\nplugin_opt_api_key KEY\nplugin_opt_filter_subscriptions {filters}\nplugin_opt_shared_subscriptions {shares}{listener}",
        crate::text::printable(&replaced.join(", "))
    );
    output.line(BROKER_FILE, &lines)?;
    output.chain(chain).map(|()| true)
}
