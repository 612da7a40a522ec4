//! Changes single settings of an authenticator, and keeps the others.

use anyhow::{Context as _, bail, ensure};
use serde_json::{Map, Value};

/// Fields of an authenticator that are no settings of its backend.
const COMMON_FIELDS: [&str; 5] = ["enabled", "enable", "precondition", "on_failure", "timeout"];
/// Selects one of several forms of an object, such as a hash algorithm.
const TAG: &str = "name";

/// A new value for a nested setting. `null` removes it. No `Debug`, because it can be a secret.
pub(super) struct Assignment {
    path: Vec<String>,
    value: Value,
}

pub(super) struct FlagChanges {
    /// The new values of the [`COMMON_FIELDS`].
    pub(super) common: Map<String, Value>,
    pub(super) assignments: Vec<Assignment>,
}

/// Reads `--set KEY=VALUE` and `--unset KEY`. Errors repeat no value.
pub(super) fn parse(set: &[String], unset: &[String], schema: &Value) -> anyhow::Result<FlagChanges> {
    let mut common = Map::new();
    let mut assignments = Vec::new();
    for text in set {
        let pair = text.split_once('=').filter(|(key, _)| !key.is_empty());
        let (key, text) = pair.context("--set takes KEY=VALUE, such as pool_size=4")?;
        let as_json = || serde_json::from_str::<Value>(text).unwrap_or_else(|_| text.into());
        if COMMON_FIELDS.contains(&key) {
            let value = if key.starts_with("enable") {
                as_json()
            } else {
                text.into()
            };
            common.insert(key.to_owned(), value);
        } else {
            if let Some(group) = group_of(key, schema) {
                bail!("`{key}` is part of `{group}`. Use --set {group}.{key}=VALUE");
            }
            let (path, schema) = locate(key, schema);
            // A password of digits stays text.
            let is_text = schema.get("type").is_some_and(|kind| kind == "string");
            let value = if is_text { text.into() } else { as_json() };
            assignments.push(Assignment { path, value });
        }
    }
    for key in unset {
        if key == "precondition" {
            common.insert(key.clone(), "".into());
            continue;
        }
        let (path, schema) = locate(key, schema);
        ensure!(!schema.is_null(), "`{key}` is no setting that can be removed");
        let value = Value::Null;
        assignments.push(Assignment { path, value });
    }
    Ok(FlagChanges { common, assignments })
}

/// The path and the schema of a key. The name of a header or claim can contain dots.
fn locate<'a>(key: &str, mut schema: &'a Value) -> (Vec<String>, &'a Value) {
    let mut path = Vec::new();
    let mut rest = key.strip_prefix("settings.").unwrap_or(key);
    loop {
        let is_map = schema.get("additionalProperties").is_some_and(Value::is_object);
        if !is_map && let Some((name, tail)) = rest.split_once('.') {
            path.push(name.to_owned());
            schema = child(schema, name);
            rest = tail;
        } else {
            path.push(rest.to_owned());
            return (path, child(schema, rest));
        }
    }
}

/// The group that has a setting of this name, unless the name is a setting itself.
fn group_of<'a>(key: &str, schema: &'a Value) -> Option<&'a str> {
    let groups = schema
        .get("properties")?
        .as_object()
        .filter(|all| !all.contains_key(key))?;
    let has_key = |group: &Value| forms(group).any(|form| property(form, key).is_some());
    groups
        .iter()
        .find(|(_, group)| has_key(group))
        .map(|(name, _)| name.as_str())
}

/// The schema itself, and its alternatives.
fn forms(schema: &Value) -> impl Iterator<Item = &Value> {
    let lists = ["oneOf", "anyOf"]
        .into_iter()
        .filter_map(|word| schema.get(word)?.as_array());
    std::iter::once(schema).chain(lists.flatten())
}

fn property<'a>(schema: &'a Value, name: &str) -> Option<&'a Value> {
    schema.get("properties")?.get(name)
}

pub(super) fn child<'a>(schema: &'a Value, name: &str) -> &'a Value {
    let named = forms(schema).find_map(|form| property(form, name));
    let other = || forms(schema).find_map(|form| form.get("additionalProperties").or_else(|| form.get("items")));
    named
        .or_else(|| other().filter(|schema| schema.is_object()))
        .unwrap_or(&Value::Null)
}

/// The settings of a partial file. Groups such as `ssl` are merged; other values, such as a body or a filter, are replaced.
pub(super) fn assignments(settings: &Value, schema: &Value) -> Vec<Assignment> {
    let is_group = forms(schema).any(|form| form.get("properties").is_some());
    let fields = match settings {
        Value::Object(fields) if is_group => fields,
        _ => {
            return vec![Assignment {
                path: Vec::new(),
                value: settings.clone(),
            }];
        }
    };
    let mut all = Vec::new();
    for (name, value) in fields {
        for mut assignment in assignments(value, child(schema, name)) {
            assignment.path.insert(0, name.clone());
            all.push(assignment);
        }
    }
    all
}

pub(super) fn apply(settings: &mut Value, schema: &Value, mut assignments: Vec<Assignment>) -> anyhow::Result<()> {
    // A new object or tag removes other values, so it comes first.
    assignments.sort_by_key(|Assignment { path, .. }| (path.len(), path.last().is_none_or(|name| name != TAG)));
    for Assignment { path, value } in assignments {
        assign(settings, schema, &path, value).with_context(|| format!("cannot set `{}`", path.join(".")))?;
    }
    Ok(())
}

fn assign(target: &mut Value, schema: &Value, path: &[String], value: Value) -> anyhow::Result<()> {
    let Some((name, rest)) = path.split_first() else {
        *target = value;
        return Ok(());
    };
    if target.is_null() {
        *target = Map::new().into();
    }
    let is_removal = rest.is_empty() && value.is_null();
    match target {
        Value::Object(fields) if is_removal => {
            fields.shift_remove(name);
        }
        Value::Object(fields) => {
            if name == TAG {
                keep_shared_fields(fields, schema, &value);
            }
            assign(
                fields.entry(name).or_insert(Value::Null),
                child(schema, name),
                rest,
                value,
            )?;
        }
        Value::Array(items) => {
            let count = items.len();
            let index = name.parse::<usize>().ok().filter(|index| *index < count);
            let index = index
                .with_context(|| format!("the list has {count} items, counted from 0. Set it as a whole, in JSON."))?;
            if is_removal {
                items.remove(index);
            } else if let Some(item) = items.get_mut(index) {
                assign(item, child(schema, name), rest, value)?;
            }
        }
        _ => bail!("the setting has no parts"),
    }
    Ok(())
}

/// Keeps only the fields that mean the same under a new tag. Two digests share the salt position, but PBKDF2 does
/// not take over the iterations of Argon2.
fn keep_shared_fields(fields: &mut Map<String, Value>, schema: &Value, tag: &Value) {
    let form =
        |tag: &Value| forms(schema).find(|form| property(form, TAG).and_then(|own| own.get("const")) == Some(tag));
    if let Some((old, new)) = fields.get(TAG).and_then(form).zip(form(tag)) {
        fields.retain(|name, _| property(old, name) == property(new, name));
    }
}

/// The settings that an update has changed although its file does not name them.
pub(super) fn reset_settings(before: &Value, after: &Value, file: &Value) -> Vec<String> {
    let before = before.as_object().into_iter().flatten();
    let reset = before.filter(|(name, value)| file.get(*name).is_none() && after.get(*name) != Some(*value));
    reset.map(|(name, _)| format!("`{name}`")).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn schema(backend: &str) -> &'static Value {
        &portcullis_backends::kind("password_based", backend).unwrap().schema
    }

    fn changed(backend: &str, mut settings: Value, set: &str, unset: &str) -> anyhow::Result<Value> {
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let assignments = parse(&words(set), &words(unset), schema(backend))?.assignments;
        apply(&mut settings, schema(backend), assignments).map(|()| settings)
    }

    #[test]
    fn a_value_gets_the_type_of_its_setting_and_the_others_stay() {
        let stored = json!({"password": "******", "ssl": {"verify": "verify_none"}, "pool_size": 8});
        let set = "settings.database=2024 ssl.enable=true username=a=b timeout=3s";
        assert_eq!(
            changed("postgresql", stored, set, "pool_size").unwrap(),
            json!({"password": "******", "ssl": {"verify": "verify_none", "enable": true}, "database": "2024", "username": "a=b"})
        );
        assert_eq!(
            changed("http", json!({}), "headers.x.y=1 pool_size=4", "").unwrap(),
            json!({"headers": {"x.y": "1"}, "pool_size": 4})
        );
    }

    #[test]
    fn another_algorithm_keeps_only_parameters_that_mean_the_same() {
        let hash = |stored: Value, set| {
            let stored = json!({ "password_hash_algorithm": stored });
            changed("mysql", stored, set, "").unwrap()["password_hash_algorithm"].take()
        };
        let salted = json!({"name": "sha256", "salt_position": "suffix"});
        let set = "password_hash_algorithm.name=sha512";
        assert_eq!(hash(salted, set), json!({"name": "sha512", "salt_position": "suffix"}));
        let set = "password_hash_algorithm.mac_fun=sha256 password_hash_algorithm.name=pbkdf2";
        let argon2 = json!({"name": "argon2id", "iterations": 2});
        assert_eq!(hash(argon2, set), json!({"name": "pbkdf2", "mac_fun": "sha256"}));
    }

    #[test]
    fn a_partial_file_merges_groups_and_replaces_other_values() {
        let mut settings = json!({"ssl": {"enable": true}, "filter": {"username": "a"}, "pool_size": 8});
        let file = json!({"ssl": {"verify": "verify_none"}, "filter": {"clientid": "b"}, "pool_size": null});
        apply(&mut settings, schema("mongodb"), assignments(&file, schema("mongodb"))).unwrap();
        assert_eq!(
            settings,
            json!({"ssl": {"enable": true, "verify": "verify_none"}, "filter": {"clientid": "b"}})
        );
    }

    #[test]
    fn a_setting_without_its_group_gets_its_whole_key() {
        let error = changed("mysql", json!({}), "salt_position=suffix", "")
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("--set password_hash_algorithm.salt_position=VALUE"),
            "{error}"
        );
    }

    #[test]
    fn mistakes_are_refused_without_the_value() {
        for (set, unset) in [("hush", ""), ("=hush", ""), ("server.port=hush", ""), ("", "pool_sise")] {
            let error = changed("mysql", json!({"server": "a"}), set, unset).unwrap_err();
            assert!(!format!("{error:#}").contains("hush"), "{error:#}");
        }
    }
}
