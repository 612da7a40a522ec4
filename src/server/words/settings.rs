//! The labels of settings and of their values.

use serde_json::Value;

use super::capitalized;
use crate::cluster_settings::SETTINGS;

/// The schema of a setting of any backend, from its path: `ssl.verify`.
fn setting_schema(path: &str) -> Option<&'static Value> {
    let child = |schema: &'static Value, name: &str| match schema.get("oneOf").and_then(Value::as_array) {
        Some(alternatives) => alternatives
            .iter()
            .find(|one| one.get("title").is_some_and(|title| title == name)),
        None => schema.get("properties")?.get(name),
    };
    let find = |schema: &'static Value| path.split('.').try_fold(schema, child);
    portcullis_backends::kinds().iter().find_map(|kind| find(&kind.schema))
}

fn backend_setting(path: &str) -> Option<&'static str> {
    setting_schema(path)?.get("title")?.as_str()
}

/// The label of a value of this setting, or of one within it.
fn value_label(schema: &'static Value, value: &str) -> Option<&'static str> {
    let own = schema.get("x-labels").and_then(|labels| labels.get(value)?.as_str());
    own.or_else(|| {
        schema
            .get("properties")?
            .as_object()?
            .values()
            .find_map(|inner| value_label(inner, value))
    })
}

/// The label of a field of a form or a version.
pub fn field(path: &str) -> String {
    if let Some(setting) = SETTINGS.iter().find(|setting| setting.path == path) {
        return setting.label.to_owned();
    }
    let known = [
        ("id", "Name"),
        ("user_id", "Username"),
        ("timeout", "Login timeout"),
        ("on_failure", "While down"),
        ("again", "Repeated password"),
        ("key_name", "Purpose"),
        ("key_role", "Role"),
        ("key_expiry", "Expires"),
        ("key_networks", "Addresses"),
        ("confirmation", "Your password"),
        ("key_confirmation", "Your password"),
        ("link_confirmation", "Your password"),
        ("allow_passwords", "Passwords"),
        ("settings.client_id", "Client ID"),
        ("settings.dashboard_url", "Dashboard URL"),
    ];
    let label = known.iter().find(|(name, _)| *name == path).map(|(_, label)| *label);
    let label = label.or_else(|| backend_setting(path.strip_prefix("settings.")?));
    let (parent, name) = path.rsplit_once('.').unwrap_or(("settings", path));
    let name = label.map_or_else(|| name.replace('_', " "), str::to_owned);
    if parent == "settings" {
        capitalized(&name)
    } else {
        format!("{}, {name}", field(parent))
    }
}

/// Replaces the paths of settings in a message with their labels, and also their values.
pub fn with_labels(message: &str) -> String {
    let codes = message.split('`').skip(1).step_by(2).filter(|code| !code.is_empty());
    let named: Vec<_> = codes.clone().filter_map(setting_schema).collect();

    let mut text = message.to_owned();
    for code in codes {
        if let Some(label) = label_of_code(code, &named) {
            text = text.replace(&format!("`{code}`"), &format!("“{label}”"));
        }
    }
    text
}

/// The label of a setting or a value. `named` has the schemas of the settings that the same message names.
fn label_of_code(code: &str, named: &[&'static Value]) -> Option<&'static str> {
    if let Some(label) = backend_setting(code) {
        return Some(label);
    }
    if let Some(label) = named.iter().copied().find_map(|schema| value_label(schema, code)) {
        return Some(label);
    }
    // A plain word such as `deny` can also mean something else.
    if !code.contains(['_', '-']) {
        return None;
    }
    portcullis_backends::kinds()
        .iter()
        .find_map(|kind| value_label(&kind.schema, code))
}
