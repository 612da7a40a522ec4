//! The options of mosquitto-go-auth. Its files, PostgreSQL and MySQL are carried over.

use anyhow::Context as _;
use serde_json::{Value, json};

use super::acl_file::Dialect;
use super::config::Settings;
use super::convert::ChainDraft;
use super::{acl_file, go_auth_options, users};
use crate::migrate::output::Output;

/// One backend that allows was enough there. So what is left out can only allow less.
pub(super) fn convert(settings: &Settings, draft: &mut ChainDraft, output: &mut Output) -> anyhow::Result<()> {
    let value = |name: &str| settings.option(name).map(|setting| setting.value.as_str());
    go_auth_options::review(settings, output)?;
    refuse_special_characters(settings, draft, output)?;
    let backends: Vec<_> = value("backends")
        .unwrap_or_default()
        .split(',')
        .map(str::trim)
        .collect();
    for backend in &backends {
        let prefix = if *backend == "postgres" { "pg" } else { backend };
        let checks = |what| {
            value(&format!("{prefix}_register")).is_none_or(|list| list.split(',').any(|check| check.trim() == what))
        };
        match *backend {
            "files" => {
                let passwords = settings.option("files_password_path").or(settings.option("password_path"));
                if checks("user") {
                    let path = passwords.context("go-auth's backend `files` has no `auth_opt_files_password_path`")?;
                    let scheme = match value("files_hasher").or(value("hasher")) {
                        Some("bcrypt") => "$2",
                        Some("argon2id") => "$argon2id$",
                        _ => "PBKDF2$",
                    };
                    users::password_file(&path.file()?, &[scheme], draft, output)?;
                    draft.add_built_in();
                }
                let dialect = Dialect::GoAuth { has_password_file: passwords.is_some() };
                match settings
                    .option("files_acl_path")
                    .or(settings.option("acl_path"))
                    .filter(|_| checks("acl"))
                {
                    Some(path) => acl_file::convert_file(&path.file()?, dialect, draft, output)?,
                    None => draft.chain.allows_no_match |= checks("acl") && backends.len() == 1,
                }
            }
            "postgres" | "mysql" => {
                draft.clients.has_others |= checks("user");
                draft.chain
                    .authenticators
                    .extend(checks("user").then(|| sql(prefix, &value)).transpose()?);
                output.loss("The YAML file has the password of the database. Before it goes into Git, replace it with `file:NAME` or `env:NAME`.")?;
                draft.chain.allows_no_match |=
                    checks("acl") && value(&format!("{prefix}_aclquery")).is_none_or(str::is_empty);
                for option in ["aclquery", "superquery", "sslrootcert", "sslcert", "sslkey"]
                    .iter()
                    .filter_map(|name| settings.option(&format!("{prefix}_{name}")))
                {
                    output.loss(format!(
                        "{}: `{}` is left out; add rules, `is_superuser` or certificates as docs/databases.md shows.",
                        option.place, option.name
                    ))?;
                }
            }
            other => output.loss(format!(
                "go-auth's backend `{other}` is left out, with the logins, topics and superusers that it allowed: add an authenticator and rules for it."
            ))?,
        }
    }
    if draft.chain.allows_no_match && draft.chain.rules.iter().any(|rule| !rule.allows()) || backends.len() > 1 {
        output.loss("The first backend that knows a user or a topic decides; in go-auth, any of them could allow.")?;
    }
    Ok(())
}

/// By default, Mosquitto denies every topic to a client with such a name, and does not ask go-auth.
fn refuse_special_characters(settings: &Settings, draft: &mut ChainDraft, output: &mut Output) -> anyhow::Result<()> {
    if let Some(setting) = settings.get("auth_plugin_deny_special_chars")
        && !setting.is_on()?
    {
        return Ok(());
    }
    if draft.is_version_2_1 {
        draft.refused_characters = "+#/";
        return Ok(());
    }
    draft.refused_characters = "+#";
    output.loss(
        "Clients with `/` in their user name or client ID can use topics, as in Mosquitto 2.0. Version 2.1 \
         denies them: if you run it, add `/` to the `precondition` of each authenticator.",
    )
}

fn sql<'a>(prefix: &str, value: &impl Fn(&str) -> Option<&'a str>) -> anyhow::Result<Value> {
    let option = |name: &str| value(&format!("{prefix}_{name}"));
    let required =
        |name: &str| option(name).with_context(|| format!("go-auth's `auth_opt_{prefix}_{name}` is missing"));
    let (backend, parameter, port, has_tls) = match prefix {
        "pg" => ("postgresql", "$1", "5432", option("sslmode") != Some("disable")),
        _ => ("mysql", "?", "3306", !matches!(option("sslmode"), None | Some("false"))),
    };
    let verify = match option("sslmode") {
        Some("require" | "skip-verify" | "preferred") => "verify_none",
        Some("verify-ca") => "verify_ca",
        _ => "verify_peer",
    };
    // The column of that query can have any name.
    let query = required("userquery")?
        .trim_end_matches(';')
        .replace(parameter, "${username}");
    Ok(json!({
        "mechanism": "password_based",
        "backend": backend,
        "settings": {
            "server": format!("{}:{}", option("host").unwrap_or("localhost"), option("port").unwrap_or(port)),
            "database": required("dbname")?,
            "username": required("user")?,
            "password": option("password").unwrap_or_default(),
            "query": format!("SELECT password_hash FROM (SELECT ({query}) AS password_hash) AS found WHERE password_hash IS NOT NULL"),
            "ssl": if has_tls { json!({"enable": true, "verify": verify}) } else { json!({"enable": false}) },
        },
    }))
}
