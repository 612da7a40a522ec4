//! Writes the tables of `docs/settings.md` from the schemas of the backends.

use std::collections::BTreeMap;

use portcullis_backends::kinds;
use portcullis_model::auth::default_id;
use serde_json::{Value, json};

use super::references::{code_list, head, row};

const COLUMNS: [&str; 4] = ["Setting", "Values", "Default", "Meaning"];
const HASH: &str = "password_hash_algorithm";

/// Each type has its own table. A setting that several types have in the same way stands once, unless their forms show it first.
pub(super) fn tables() -> String {
    let types: Vec<_> = kinds().iter().map(|kind| (kind, settings("", &kind.schema))).collect();
    let all = || types.iter().flat_map(|(_, settings)| settings);
    let mut shared = BTreeMap::new();
    let mut page = String::new();
    for (kind, settings) in &types {
        let name = default_id(kind.mechanism, kind.backend);
        page += &format!("\n## {}\n\nThe type `{name}`.\n{}", kind.title, head(&COLUMNS));
        let mut elsewhere = Vec::new();
        for setting @ (name, rows) in settings {
            let count = |rows: &str| all().filter(|other| other.0 == *name && other.1 == rows).count();
            let most = all()
                .filter(|other| other.0 == *name)
                .max_by_key(|other| count(&other.1));
            if count(rows) > 1 && most == Some(setting) && !lists(&kind.schema["x-basic"], name) {
                shared.insert(name, rows.as_str());
                elsewhere.push(name);
            } else {
                page += rows;
            }
        }
        if !elsewhere.is_empty() {
            page += &format!("\nAnd [these](#shared-settings): {}.\n", code_list(elsewhere));
        }
        page.extend(ignored(&kind.schema).map(|sentence| format!("\n{sentence}\n")));
    }
    page += &format!("\n## Shared settings\n{}", head(&COLUMNS));
    page.extend(shared.into_values());
    page += &hash_parameters();
    page
}

/// A sentence about the fields of an object that exist only for EMQX.
fn ignored(object: &Value) -> Option<String> {
    let fields = object["properties"].as_object()?.iter();
    let fields = fields.filter(|(_, schema)| schema["deprecated"] == true);
    let names = code_list(fields.map(|(name, _)| name));
    (!names.is_empty()).then(|| format!("Accepted from EMQX, without effect: {names}."))
}

fn lists(list: &Value, name: &str) -> bool {
    list.as_array().is_some_and(|list| list.contains(&json!(name)))
}

/// The names of an object's fields, each with its rows.
fn settings(prefix: &str, object: &Value) -> Vec<(String, String)> {
    let mut all = Vec::new();
    for (name, schema) in object["properties"].as_object().into_iter().flatten() {
        let path = format!("{prefix}{name}");
        // The constant is the name of a hash algorithm.
        if schema["deprecated"] == true || schema.get("const").is_some() {
            continue;
        }
        let default = if lists(&object["required"], name) {
            "required".to_owned()
        } else {
            default(schema)
        };
        let texts = ["title", "description"].map(|field| schema[field].as_str().filter(|text| !text.is_empty()));
        let is_repeated = name == "ssl" && !prefix.is_empty();
        let ignored = ignored(schema).filter(|_| !is_repeated);
        let texts = texts.into_iter().flatten().chain(ignored.as_deref());
        let meaning = texts
            .map(|text| text.trim_end_matches('.'))
            .collect::<Vec<_>>()
            .join(". ");
        let values = if is_repeated {
            "as `ssl`".to_owned()
        } else {
            values(schema)
        };
        let mut rows = row(&[&format!("`{path}`"), &values, &default, &meaning]);
        for (separator, inner) in [(".", schema), ("[].", &schema["items"])] {
            if inner["additionalProperties"] == false && !is_repeated {
                let fields = settings(&format!("{path}{separator}"), inner);
                rows.extend(fields.into_iter().map(|(_, rows)| rows));
            }
        }
        all.push((name.clone(), rows));
    }
    all
}

fn is_duration(schema: &Value) -> bool {
    schema["anyOf"][0]["type"] == "number"
}

fn duration(milliseconds: u64) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s")];
    let fits = |(size, _): &(u64, &str)| milliseconds >= *size && milliseconds.is_multiple_of(*size);
    let (size, unit) = units.into_iter().find(fits).unwrap_or((1, "ms"));
    format!("{}{unit}", milliseconds / size)
}

fn values(schema: &Value) -> String {
    if let Some(words) = schema["enum"].as_array() {
        return code_list(words.iter().filter_map(Value::as_str));
    }
    if let (Some(least), Some(most)) = (schema["minimum"].as_u64(), schema["maximum"].as_u64()) {
        return format!("{least} to {most}");
    }
    if let [Some(least), Some(most)] = [0, 1].map(|index| schema["x-milliseconds"][index].as_u64()) {
        return format!("{} to {}", duration(least), duration(most));
    }
    let text = match (schema["type"].as_str(), schema["anyOf"][0]["type"].as_str()) {
        _ if schema["oneOf"].is_array() => "[an algorithm](#hash-parameters)",
        _ if is_duration(schema) => "duration",
        _ if schema["x-secret"] == true => "secret",
        (Some("string"), _) => "text",
        (Some("boolean"), _) => "flag",
        (Some("array"), _) => "list",
        (Some(other), _) => other,
        (None, Some("string")) => "text or list",
        (None, Some(_)) => "object or list",
        (None, None) => "any",
    };
    text.to_owned()
}

fn default(schema: &Value) -> String {
    match &schema["default"] {
        Value::Null => String::new(),
        // Its fields have their own rows.
        Value::Object(_) if schema["properties"].is_object() => String::new(),
        Value::Number(seconds) if is_duration(schema) => format!("`{seconds}s`"),
        Value::String(text) => format!("`{text}`"),
        other => format!("`{other}`"),
    }
}

/// A table for each set of algorithms with the same parameters.
fn hash_parameters() -> String {
    let algorithms = kinds()[0].schema["properties"][HASH]["oneOf"].as_array().unwrap();
    let rows = |algorithm: &Value| -> String {
        let parameters = settings("", algorithm);
        parameters.into_iter().map(|(_, rows)| rows).collect()
    };
    let mut text = format!(
        "\n## Hash parameters\n\n`{HASH}` is the name of an algorithm, or an object with `name` and these fields.\n"
    );
    for group in algorithms.chunk_by(|one, other| rows(one) == rows(other)) {
        let names = group
            .iter()
            .filter_map(|one| one["properties"]["name"]["const"].as_str());
        text += &format!("\n{}:\n{}{}", code_list(names), head(&COLUMNS), rows(&group[0]));
    }
    text
}
