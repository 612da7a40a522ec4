//! The types of authenticators: their list, their settings, and an example file for each.

use anyhow::{Context as _, bail};
use portcullis_backends::{BackendInfo, kinds};
use portcullis_client::pb::v1::{Backend, ListBackendsRequest, ListBackendsResponse};
use portcullis_model::auth::default_id;
use serde_json::{Value, json};

use super::tables::{backend_list, backend_name, shown_value};
use crate::cli::names::{NamedObject, find, suggestion};
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::layout::{hanging, screen};
use crate::cli::terminal::output::{OutputFormat, join, normalize, note, print, print_json};

/// Asks the node, which can be of another release. Without a key or a node, this program answers.
async fn backends(global: &GlobalOptions) -> anyhow::Result<ListBackendsResponse> {
    if global.target()?.context.api_key.is_some()
        && let Ok(client) = global.connect().await
    {
        let mut client = client.authenticators();
        return Ok(client.list_backends(ListBackendsRequest {}).await?.into_inner());
    }
    let backend = |kind: &BackendInfo| Backend {
        mechanism: kind.mechanism.to_owned(),
        backend: kind.backend.to_owned(),
        title: kind.title.to_owned(),
        settings_schema: serde_json::from_value(kind.schema.clone()).ok(),
    };
    let backends = kinds().iter().map(backend).collect();
    Ok(ListBackendsResponse { backends })
}

pub(super) async fn show_backends(global: &GlobalOptions) -> anyhow::Result<()> {
    global.show(&backends(global).await?, backend_list)
}

/// The default id of the type with this name. A name that a SCRAM type shares means the type for passwords.
fn find_type<'a>(name: &str, all: &'a [NamedObject]) -> anyhow::Result<&'a str> {
    let name = match name.to_lowercase().as_str() {
        "postgres" => "postgresql",
        "mariadb" => "mysql",
        "mongo" => "mongodb",
        _ => name,
    };
    for name in [format!("password_based:{name}").as_str(), name] {
        if let Some(id) = find(name, all)? {
            return Ok(id);
        }
    }
    match suggestion(name, all) {
        Some(meant) => bail!("backend `{name}` is unknown; did you mean `{meant}`?"),
        None => bail!("backend `{name}` is unknown. `portcullis authenticator backends` lists all."),
    }
}

/// Explains the settings on a terminal, and prints their JSON schema otherwise.
pub(super) async fn show_schema(name: &str, global: &GlobalOptions) -> anyhow::Result<()> {
    let backends = backends(global).await?.backends;
    let named: Vec<_> = backends
        .iter()
        .map(|one| NamedObject::authenticator(&backend_name(one)))
        .collect();
    let id = find_type(name, &named)?;
    let backend = backends.iter().find(|backend| backend_name(backend) == id);
    let mut schema = serde_json::to_value(backend.and_then(|backend| backend.settings_schema.as_ref()))?;
    normalize(&mut schema);
    let width = match screen().stdout {
        Some(width) if global.output == OutputFormat::Table => width,
        _ => return print_json(&schema),
    };

    let mut lines = Vec::new();
    explain_settings("", &schema, width, &mut lines);
    lines.push(format!(
        "\nA file to start from: `portcullis authenticator example {name}`\nThe JSON schema: add `--output json`"
    ));
    print(&lines.join("\n"))
}

fn explain_settings(prefix: &str, schema: &Value, width: usize, lines: &mut Vec<String>) {
    let Some(Value::Object(settings)) = schema.get("properties") else {
        return;
    };
    for (name, setting) in settings {
        if setting.get("deprecated").is_some() {
            continue;
        }
        if setting.get("properties").is_some() && setting.get("additionalProperties") == Some(&json!(false)) {
            explain_settings(&format!("{prefix}{name}."), setting, width, lines);
            continue;
        }

        let mut facts = Vec::new();
        if list(schema, "required").contains(&json!(name)) {
            facts.push("required".to_owned());
        }
        facts.push(possible_values(setting).join(" | "));
        if let Some(default) = setting.get("default") {
            facts.push(format!("default {}", shown_value(default, setting)));
        }
        lines.push(hanging(&format!("{prefix}{name}  "), &join(", ", &facts), width));
        let help = setting.get("description").or_else(|| setting.get("title"));
        lines.extend(help.map(|help| hanging("    ", &unquoted(help).replace('\n', " "), width)));
    }
}

/// The values of an enum, and the names of the forms that an object can have.
fn possible_values(setting: &Value) -> Vec<String> {
    let forms = list(setting, "oneOf").iter().chain(list(setting, "anyOf"));
    let names = forms.filter_map(|form| form.pointer("/properties/name/const"));
    list(setting, "enum").iter().chain(names).map(unquoted).collect()
}

fn list<'a>(schema: &'a Value, keyword: &str) -> &'a [Value] {
    match schema.get(keyword) {
        Some(Value::Array(items)) => items,
        _ => &[],
    }
}

fn unquoted(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

pub(super) fn show_example(name: &str) -> anyhow::Result<()> {
    let types = NamedObject::types();
    let id = find_type(name, &types)?;
    let kind = kinds()
        .iter()
        .find(|kind| default_id(kind.mechanism, kind.backend) == id);
    print(&format!("{:#}", example(kind.context("the type is unknown")?)))?;
    if screen().stderr.is_some() {
        note(&format!(
            "Edit it in a file, then run `portcullis authenticator create -f FILE`. \
             `portcullis authenticator schema {name}` explains all settings."
        ));
        if id == "certificate" {
            note("`cacertfile` is PEM text, or `file:NAME` for a file in `secrets/` of each node's data folder.");
        }
    }
    Ok(())
}

/// Placeholders for what only the operator knows, and the values with which the dashboard's form starts.
fn example(kind: &BackendInfo) -> Value {
    let database = |port: u16| json!({"server": format!("localhost:{port}"), "database": "mqtt", "username": "portcullis", "password": "change-me"});
    let placeholders = match (kind.mechanism, kind.backend) {
        ("password_based", "built_in_database") => {
            json!({"user_id_type": "username", "password_hash_algorithm": {"name": "argon2id"}})
        }
        ("scram", "built_in_database") => json!({"algorithm": "sha256"}),
        (_, "postgresql") => database(5432),
        (_, "mysql") => database(3306),
        (_, "mongodb") => database(27017),
        (_, "redis") => json!({"server": "localhost:6379", "password": "change-me"}),
        (_, "ldap") => json!({
            "server": "localhost:389",
            "username": "cn=portcullis,dc=example,dc=com",
            "password": "change-me",
            "base_dn": "ou=people,dc=example,dc=com",
            "method": {"type": "bind"},
        }),
        ("rules", "http") => json!({"url": "http://localhost:8080/acl"}),
        (_, "http") => json!({"url": "http://localhost:8080/auth"}),
        // With a fixed secret, anyone could sign tokens for an example that was created unchanged.
        ("jwt", _) => json!({"secret": format!("{}{}", uuid::Uuid::new_v4().simple(), uuid::Uuid::new_v4().simple())}),
        ("certificate", _) => {
            json!({"cacertfile": "file:devices-ca.pem", "name_from": "common_name", "require_user": true})
        }
        _ => json!({}),
    };
    let mut settings = placeholders.as_object().cloned().unwrap_or_default();
    if let Some(Value::Object(initial)) = kind.schema.get("x-initial") {
        for (name, value) in initial {
            settings.entry(name).or_insert_with(|| value.clone());
        }
    }
    if ["postgresql", "mysql", "mongodb", "redis"].contains(&kind.backend) && !kind.is_rule_source() {
        let hash = json!({"name": "sha256", "salt_position": "prefix"});
        settings.insert("password_hash_algorithm".to_owned(), hash);
    }
    match kind.backend {
        "" => json!({"mechanism": kind.mechanism, "settings": settings}),
        backend => json!({"mechanism": kind.mechanism, "backend": backend, "settings": settings}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_each_type_is_valid() {
        for kind in kinds() {
            let example = example(kind);
            let checked = portcullis_backends::check(kind.mechanism, kind.backend, &example["settings"]);
            assert!(checked.is_ok(), "{example}: {checked:?}");
        }
    }

    #[test]
    fn a_type_is_found_by_its_id_or_name() {
        let types = NamedObject::types();
        for (name, id) in [
            ("password_based:mysql", "password_based:mysql"),
            ("PostgreSQL", "password_based:postgresql"),
            ("MariaDB", "password_based:mysql"),
            ("http", "password_based:http"),
            ("scram:http", "scram:http"),
            ("cinfo", "cinfo"),
        ] {
            assert_eq!(find_type(name, &types).unwrap(), id);
        }
        let error = find_type("password_based:mysq", &types).unwrap_err().to_string();
        assert!(error.contains("did you mean `password_based:mysql`?"), "{error}");
    }
}
