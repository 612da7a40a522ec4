//! The options of mosquitto-go-auth. Its files, PostgreSQL and MySQL are carried over.

use anyhow::{Context as _, bail};
use serde_json::{Value, json};

use super::acl_file::{self, Dialect};
use super::config::Settings;
use super::{convert::built_in, users};
use crate::migrate::output::{Chain, Output};

const SCHEMES: [&str; 3] = ["PBKDF2$", "$2", "$argon2id$"];

/// One backend that allows was enough there. So what is left out can only allow less.
pub(super) fn convert(
    settings: &Settings,
    users_file: &str,
    chain: &mut Chain,
    output: &mut Output,
) -> anyhow::Result<()> {
    let value = |name: &str| settings.option(name).map(|setting| setting.value.as_str());
    if value("check_prefix") == Some("true") {
        bail!(
            "go-auth's `check_prefix` chooses a backend by the user name: remove it from a copy of the file, and give each authenticator a precondition"
        );
    }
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
                if checks("user") {
                    let path = settings
                        .option("files_password_path")
                        .or(settings.option("password_path"))
                        .context("go-auth's backend `files` has no `auth_opt_files_password_path`")?;
                    users::password_file(&path.file()?, &SCHEMES, users_file, output)?;
                    chain.authenticators.push(built_in(users_file));
                }
                match settings
                    .option("files_acl_path")
                    .or(settings.option("acl_path"))
                    .filter(|_| checks("acl"))
                {
                    Some(path) => acl_file::convert_file(&path.file()?, Dialect::GoAuth, chain, output)?,
                    None => chain.allows_no_match |= checks("acl") && backends.len() == 1,
                }
            }
            "postgres" | "mysql" => {
                chain
                    .authenticators
                    .extend(checks("user").then(|| sql(prefix, &value)).transpose()?);
                output.loss("The YAML file has the password of the database. Before it goes into Git, replace it with `file:NAME` or `env:NAME`.")?;
                chain.allows_no_match |=
                    checks("acl") && value(&format!("{prefix}_aclquery")).is_none_or(str::is_empty);
                for option in ["aclquery", "superquery", "sslrootcert", "sslcert"]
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
                "go-auth's backend `{other}` is left out, so its clients are denied: add an authenticator for it."
            ))?,
        }
    }
    if chain.allows_no_match && chain.rules.iter().any(|rule| !rule.allows()) || backends.len() > 1 {
        output.loss("The first backend that knows a user or a topic decides; in go-auth, any of them could allow.")?;
    }
    Ok(())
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
