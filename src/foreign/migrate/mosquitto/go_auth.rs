//! The options of mosquitto-go-auth. Its files, PostgreSQL and MySQL are carried over.

use anyhow::Context as _;
use serde_json::json;

use super::acl_file::AclDialect;
use super::config::Settings;
use super::convert::ChainDraft;
use super::{acl_file, go_auth_options, users};
use crate::apply_files::AuthenticatorEntry;
use crate::migrate::output::MigrationOutput;

/// What differs between go-auth's two SQL backends.
struct SqlBackend {
    /// The names of its options begin with this prefix.
    prefix: &'static str,
    /// The name of the backend in Portcullis.
    backend: &'static str,
    /// The mark for the user name in a query.
    parameter: &'static str,
    default_port: &'static str,
    /// The values of `sslmode` that turn TLS off. `None` stands for a missing option.
    modes_without_tls: &'static [Option<&'static str>],
}

const POSTGRES: SqlBackend = SqlBackend {
    prefix: "pg",
    backend: "postgresql",
    parameter: "$1",
    default_port: "5432",
    modes_without_tls: &[Some("disable")],
};
const MYSQL: SqlBackend = SqlBackend {
    prefix: "mysql",
    backend: "mysql",
    parameter: "?",
    default_port: "3306",
    modes_without_tls: &[None, Some("false")],
};

/// go-auth allows a client if any backend does. So leaving a backend out can only allow less.
pub(super) fn convert(settings: &Settings, draft: &mut ChainDraft, output: &mut MigrationOutput) -> anyhow::Result<()> {
    go_auth_options::review(settings, output)?;
    refuse_special_characters(settings, draft, output)?;
    for backend in backends(settings) {
        match backend {
            "files" => convert_files(settings, draft, output)?,
            "postgres" => convert_database(&POSTGRES, settings, draft, output)?,
            "mysql" => convert_database(&MYSQL, settings, draft, output)?,
            other => output.loss(format!(
                "go-auth's backend `{other}` is left out, with the logins, topics and superusers that it allowed: \
                 add an authenticator and rules for it."
            ))?,
        }
    }
    let denies_despite_default = draft.chain.allows_no_match && draft.chain.rules.iter().any(|rule| !rule.allows());
    if denies_despite_default || backends(settings).count() > 1 {
        output.loss("The first backend that knows a user or a topic decides; in go-auth, any of them could allow.")?;
    }
    Ok(())
}

fn value_of<'a>(settings: &'a Settings, option: &str) -> Option<&'a str> {
    settings.option(option).map(|setting| setting.value.as_str())
}

fn backends(settings: &Settings) -> impl Iterator<Item = &str> {
    value_of(settings, "backends")
        .unwrap_or_default()
        .split(',')
        .map(str::trim)
}

/// Whether go-auth asks the backend with this prefix for a check, which is `user` or `acl`.
fn is_registered(settings: &Settings, prefix: &str, check: &str) -> bool {
    let list = value_of(settings, &format!("{prefix}_register"));
    list.is_none_or(|list| list.split(',').any(|listed| listed.trim() == check))
}

fn convert_files(settings: &Settings, draft: &mut ChainDraft, output: &mut MigrationOutput) -> anyhow::Result<()> {
    let passwords = settings
        .option("files_password_path")
        .or(settings.option("password_path"));
    if is_registered(settings, "files", "user") {
        let path = passwords.context("go-auth's backend `files` has no `auth_opt_files_password_path`")?;
        let scheme = match value_of(settings, "files_hasher").or(value_of(settings, "hasher")) {
            Some("bcrypt") => "$2",
            Some("argon2id") => "$argon2id$",
            _ => "PBKDF2$",
        };
        users::password_file(&path.file()?, &[scheme], draft, output)?;
        draft.add_built_in();
    }

    if is_registered(settings, "files", "acl") {
        let dialect = AclDialect::GoAuth {
            has_password_file: passwords.is_some(),
        };
        match settings.option("files_acl_path").or(settings.option("acl_path")) {
            Some(path) => acl_file::convert_file(&path.file()?, dialect, draft, output)?,
            None => draft.chain.allows_no_match |= backends(settings).count() == 1,
        }
    }
    Ok(())
}

fn convert_database(
    database: &SqlBackend,
    settings: &Settings,
    draft: &mut ChainDraft,
    output: &mut MigrationOutput,
) -> anyhow::Result<()> {
    let prefix = database.prefix;
    if is_registered(settings, prefix, "user") {
        draft.clients.has_others = true;
        draft.chain.authenticators.push(sql_authenticator(database, settings)?);
    }
    output.loss(
        "The YAML file has the password of the database. Before it goes into Git, replace it with `file:NAME` or \
         `env:NAME`.",
    )?;

    let acl_query = value_of(settings, &format!("{prefix}_aclquery"));
    if is_registered(settings, prefix, "acl") && acl_query.is_none_or(str::is_empty) {
        draft.chain.allows_no_match = true;
    }
    for name in ["aclquery", "superquery", "sslrootcert", "sslcert", "sslkey"] {
        if let Some(option) = settings.option(&format!("{prefix}_{name}")) {
            output.loss(format!(
                "{}: `{}` is left out; add rules, `is_superuser` or certificates as docs/databases.md shows.",
                option.place, option.name
            ))?;
        }
    }
    Ok(())
}

/// By default, Mosquitto denies every topic to a client with special characters in a name, and does not ask go-auth.
fn refuse_special_characters(
    settings: &Settings,
    draft: &mut ChainDraft,
    output: &mut MigrationOutput,
) -> anyhow::Result<()> {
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

fn sql_authenticator(database: &SqlBackend, settings: &Settings) -> anyhow::Result<AuthenticatorEntry> {
    let prefix = database.prefix;
    let option = |name: &str| value_of(settings, &format!("{prefix}_{name}"));
    let required =
        |name: &str| option(name).with_context(|| format!("go-auth's `auth_opt_{prefix}_{name}` is missing"));
    let has_tls = !database.modes_without_tls.contains(&option("sslmode"));
    let verify = match option("sslmode") {
        Some("require" | "skip-verify" | "preferred") => "verify_none",
        Some("verify-ca") => "verify_ca",
        _ => "verify_peer",
    };
    // The column of go-auth's query can have any name, so an outer query names it.
    let query = required("userquery")?
        .trim_end_matches(';')
        .replace(database.parameter, "${username}");
    let settings = json!({
        "server": format!("{}:{}", option("host").unwrap_or("localhost"), option("port").unwrap_or(database.default_port)),
        "database": required("dbname")?,
        "username": required("user")?,
        "password": option("password").unwrap_or_default(),
        "query": format!("SELECT password_hash FROM (SELECT ({query}) AS password_hash) AS found WHERE password_hash IS NOT NULL"),
        "ssl": if has_tls { json!({"enable": true, "verify": verify}) } else { json!({"enable": false}) },
    });
    Ok(AuthenticatorEntry {
        mechanism: "password_based".to_owned(),
        backend: database.backend.to_owned(),
        settings: Some(settings),
        ..AuthenticatorEntry::default()
    })
}
