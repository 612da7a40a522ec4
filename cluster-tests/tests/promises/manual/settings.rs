//! Writes the lists of `docs/settings.md` from the schemas of the backends.

use std::collections::{BTreeMap, BTreeSet};

use portcullis_backends::kinds;
use portcullis_model::auth::{RULES_MECHANISM, default_id};
use serde_json::{Value, json};

use super::references::code_list;

const HASH: &str = "password_hash_algorithm";
const SHARED: &str = "Shared settings";
const SHARED_BY_SOURCES: &str = "Rule sources";
/// A setting of fewer backends stands with the first type that has it.
const MIN_SHARING_BACKENDS: usize = 3;
/// The head of the page says this once for all secrets.
const SECRET_HELP: &str = "The secret itself, or `file:NAME` or `env:NAME` to read it on each node.";

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Setting {
    name: String,
    /// Its item of a Markdown list, and the items of its fields.
    lines: String,
}

/// A type of authenticator or rule source.
struct Section {
    title: &'static str,
    backend: &'static str,
    mechanism: &'static str,
    settings: Vec<Setting>,
}

/// One section explains each setting. The other types with that setting name it, and link to that section.
pub(super) fn tables() -> String {
    let sections = kinds().iter().map(|kind| Section {
        title: kind.title,
        backend: kind.backend,
        mechanism: kind.mechanism,
        settings: settings("", &kind.schema),
    });
    let sections: Vec<_> = sections.collect();
    let mut page: String = sections.iter().map(|section| section.text(&sections)).collect();
    for title in [SHARED, SHARED_BY_SOURCES] {
        let all = sections.iter().flat_map(|section| &section.settings);
        let shared: BTreeSet<_> = all.filter(|setting| home(setting, &sections) == title).collect();
        page += &format!("\n## {title}\n\n");
        page.extend(shared.iter().map(|setting| setting.lines.as_str()));
    }
    page += &hash_parameters();
    let ignored: BTreeSet<_> = kinds().iter().flat_map(|kind| ignored("", &kind.schema)).collect();
    page += "\n## Ignored settings\n\nWhere EMQX has these settings, they are accepted. They have no effect unless listed above: ";
    page += &format!("{}.\n", code_list(ignored));
    page
}

impl Section {
    fn text(&self, sections: &[Self]) -> String {
        let id = default_id(self.mechanism, self.backend);
        let mut text = format!("\n## {}\n\nType: `{id}`\n\n", self.title);
        let mut elsewhere: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for setting in &self.settings {
            let title = home(setting, sections);
            if title == self.title {
                text += &setting.lines;
            } else {
                elsewhere.entry(title).or_default().push(&setting.name);
            }
        }
        for (title, names) in elsewhere {
            let anchor = title.to_lowercase().replace(',', "").replace(' ', "-");
            text += &format!("- See [{title}](#{anchor}): {}.\n", code_list(names));
        }
        text
    }
}

/// The title of the section that explains a setting.
fn home(setting: &Setting, sections: &[Section]) -> &'static str {
    let owners: Vec<_> = sections
        .iter()
        .filter(|section| section.settings.contains(setting))
        .collect();
    let backends: BTreeSet<_> = owners.iter().map(|section| section.backend).collect();
    if backends.len() < MIN_SHARING_BACKENDS {
        owners[0].title
    } else if owners.iter().all(|section| section.mechanism == RULES_MECHANISM) {
        SHARED_BY_SOURCES
    } else {
        SHARED
    }
}

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object["properties"].as_object().into_iter().flatten()
}

/// Whether the field is a group like the outer `ssl`, whose fields need no second list.
fn is_nested_ssl(prefix: &str, name: &str) -> bool {
    name == "ssl" && !prefix.is_empty()
}

/// The paths of the fields that exist only for EMQX.
fn ignored(prefix: &str, object: &Value) -> Vec<String> {
    let mut paths = Vec::new();
    for (name, schema) in fields(object) {
        if schema["deprecated"] == true {
            paths.push(format!("{prefix}{name}"));
        } else if !is_nested_ssl(prefix, name) {
            paths.extend(ignored(&format!("{prefix}{name}."), schema));
        }
    }
    paths
}

fn settings(prefix: &str, object: &Value) -> Vec<Setting> {
    let mut all = Vec::new();
    for (name, schema) in fields(object) {
        // The constant is the name of a hash algorithm.
        if schema["deprecated"] == true || schema.get("const").is_some() {
            continue;
        }
        let path = format!("{prefix}{name}");
        let is_required = object["required"]
            .as_array()
            .is_some_and(|names| names.contains(&json!(name)));
        let lines = if is_nested_ssl(prefix, name) {
            format!("- `{path}` has the fields of `ssl`.\n")
        } else {
            line(&path, schema, is_required) + inner_lines(&path, schema).as_str()
        };
        all.push(Setting {
            name: name.clone(),
            lines,
        });
    }
    all
}

fn line(path: &str, schema: &Value, is_required: bool) -> String {
    let mut facts = values(schema);
    let default = default(schema);
    if is_required {
        facts += "; required";
    } else if !default.is_empty() {
        facts += &format!("; **{default}**");
    }
    let help = schema["description"].as_str().unwrap_or_default();
    if help.is_empty() || help == SECRET_HELP {
        return format!("- `{path}` ({facts})\n");
    }
    let help = help.trim_start_matches("Optional. ").replace('\n', " ");
    format!("- `{path}` ({facts}): {help}\n")
}

/// The lines for the fields of a group, or for those of the items of a list.
fn inner_lines(path: &str, schema: &Value) -> String {
    let mut text = String::new();
    for (separator, inner) in [(".", schema), ("[].", &schema["items"])] {
        if inner["additionalProperties"] == false {
            text += &field_lines(&format!("{path}{separator}"), inner);
        }
    }
    text
}

fn field_lines(prefix: &str, object: &Value) -> String {
    settings(prefix, object)
        .into_iter()
        .map(|setting| setting.lines)
        .collect()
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
        return format!("{least}–{most}");
    }
    if let [Some(least), Some(most)] = [0, 1].map(|index| schema["x-milliseconds"][index].as_u64()) {
        return format!("{}–{}", duration(least), duration(most));
    }
    let text = match (schema["type"].as_str(), schema["anyOf"][0]["type"].as_str()) {
        _ if schema["oneOf"].is_array() => "[algorithm](#hash-parameters)",
        _ if is_duration(schema) => "duration",
        _ if schema["x-secret"] == true => "secret",
        (Some("string"), _) => "string",
        (Some("boolean"), _) => "boolean",
        (Some("array"), _) => "list",
        (Some(other), _) => other,
        (None, Some("string")) => "string or list",
        (None, Some(_)) => "object or list",
        (None, None) => "any",
    };
    text.to_owned()
}

fn default(schema: &Value) -> String {
    match &schema["default"] {
        Value::Null => String::new(),
        // Its fields have their own lines.
        Value::Object(_) if schema["properties"].is_object() => String::new(),
        Value::Number(seconds) if is_duration(schema) => format!("`{seconds}s`"),
        Value::String(text) => format!("`{text}`"),
        other => format!("`{other}`"),
    }
}

/// A list for each set of algorithms with the same parameters.
fn hash_parameters() -> String {
    let algorithms = kinds()[0].schema["properties"][HASH]["oneOf"].as_array().unwrap();
    let mut text = format!(
        "\n## Hash parameters\n\n`{HASH}` is the name of an algorithm, or an object with `name` and these fields.\n"
    );
    for group in algorithms.chunk_by(|one, other| field_lines("", one) == field_lines("", other)) {
        let names = group
            .iter()
            .filter_map(|one| one["properties"]["name"]["const"].as_str());
        text += &format!("\n{}:\n\n{}", code_list(names), field_lines("", &group[0]));
    }
    text
}

#[test]
fn the_section_of_each_type_names_all_its_settings() {
    let page = tables();
    for kind in kinds() {
        let heading = format!("{}\n", kind.title);
        let section = page
            .split("\n## ")
            .find(|section| section.starts_with(&heading))
            .unwrap();
        for (name, schema) in fields(&kind.schema) {
            let place = if schema["deprecated"] == true {
                page.as_str()
            } else {
                section
            };
            assert!(place.contains(&format!("`{name}`")), "{}: {name}", kind.title);
        }
    }
}
