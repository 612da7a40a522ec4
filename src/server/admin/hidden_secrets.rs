//! Hides the secrets among the settings of an authenticator or a provider, and restores them when the hidden settings are sent back.
//!
//! The schema marks what is hidden. `x-secret`: from everyone. `x-mask`: from viewers, the constants in the whole text (`constants`) or
//! in the query of a URL (`query`). `x-former-secret` hides nothing, but the dumps of earlier releases have `******` for such a value.

use portcullis_backends::{HIDDEN, OpenIdProvider, ParsedSettings, mask_constants, mask_query};
use portcullis_model::auth::AuthenticatorRecord;
use portcullis_model::fields::{KEEPS_SECRETS, Violation};
use portcullis_model::text::byte_size;
use portcullis_store::Role;
use serde_json::{Map, Value};

use super::error::USE_FILES;

/// This limits the settings as JSON. They are stored encrypted, which adds a third, and the dashboard sends them twice in one form.
const MAX_SETTINGS_BYTES: usize = 256 << 10;

/// How much of a value is hidden.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HiddenPart {
    Whole,
    Constants,
    Query,
    Nothing,
}

impl HiddenPart {
    /// `None`: everyone may see the value.
    fn of_value(schema: &Value, value: &Value) -> Option<Self> {
        if is_marked(schema, "x-secret") {
            // `file:NAME` and `env:NAME` refer to a secret and contain none.
            let is_name =
                is_marked(schema, "x-nameable") && value.as_str().is_some_and(portcullis_backends::names_a_secret);
            return if is_name || only_passes_on(value) {
                None
            } else {
                Some(Self::Whole)
            };
        }
        if is_marked(schema, "x-former-secret") {
            return Some(Self::Nothing);
        }
        match schema.get("x-mask")?.as_str()? {
            "query" => Some(Self::Query),
            _ => Some(Self::Constants),
        }
    }

    fn apply(self, value: &Value) -> Value {
        if value.is_null() {
            return Value::Null;
        }
        match (self, value.as_str()) {
            (Self::Nothing, _) => value.clone(),
            (Self::Constants, Some(text)) => mask_constants(text).into(),
            (Self::Query, Some(text)) => mask_query(text).into(),
            _ => HIDDEN.into(),
        }
    }

    /// Whether the value, as it was sent, is hidden by this mask.
    fn hides(self, value: &Value) -> bool {
        match self {
            Self::Whole | Self::Nothing => value == HIDDEN,
            Self::Constants | Self::Query => value.as_str().is_some_and(|text| text.contains(HIDDEN)),
        }
    }
}

/// Whether a value, such as the header `Bearer ${username}`, has nothing but what the client sends.
fn only_passes_on(value: &Value) -> bool {
    let text = value.as_str().unwrap_or_default();
    let credential = text.strip_prefix("Bearer ").unwrap_or(text);
    ["${username}", "${password}"].contains(&credential)
}

/// The schema of a backend's settings; `None` if there is no such backend.
pub(crate) fn schema_of(mechanism: &str, backend: &str) -> Option<&'static Value> {
    portcullis_backends::kind(mechanism, backend).map(|kind| &kind.schema)
}

/// The settings as an operator of this role may see them. Fields that the schema does not name are left out: they could be secrets of a
/// newer version.
pub(crate) fn hide(settings: &str, schema: Option<&Value>, role: Role) -> String {
    let (Some(schema), Ok(mut settings)) = (schema, serde_json::from_str::<Value>(settings)) else {
        return "{}".into();
    };
    if let Some(fields) = settings.as_object_mut() {
        fields.retain(|name, _| has_property(schema, name));
    }
    visit_hidden(schema, "", &mut settings, None, &mut |hidden| {
        if hidden.mask == HiddenPart::Whole || role < Role::Editor {
            *hidden.value = hidden.mask.apply(hidden.value);
        }
    });
    settings.to_string()
}

/// Whether the settings contain anything that is hidden from viewers.
pub(crate) fn has_secrets(record: &AuthenticatorRecord) -> bool {
    let schema = schema_of(&record.mechanism, &record.backend);
    let (Some(schema), Ok(mut settings)) = (schema, serde_json::from_str::<Value>(&record.settings)) else {
        return true;
    };
    let mut has_secrets = false;
    visit_hidden(schema, "", &mut settings, None, &mut |hidden| {
        has_secrets |= hidden.value != "" && hidden.mask.apply(hidden.value) != *hidden.value;
    });
    has_secrets
}

#[derive(Default)]
pub(crate) struct CheckedSettings {
    /// The settings are empty if they cannot be read.
    pub(crate) parsed: ParsedSettings,
    /// Whether secrets were copied from the stored settings.
    pub(crate) has_stored_secrets: bool,
}

/// A stored secret that has taken the place of a hidden value.
struct RestoredSecret {
    path: String,
    /// The name of the setting within a sentence.
    name: String,
}

/// Checks settings and fills in their defaults.
///
/// A hidden value stands for the stored one, unless a setting has changed that can decide which server receives it. All settings that
/// operators send pass through here, and nothing else gives out stored secrets.
pub(crate) fn check_settings(
    mechanism: &str,
    backend: &str,
    mut settings: Value,
    stored: Option<&ParsedSettings>,
    violations: &mut Vec<Violation>,
) -> CheckedSettings {
    let is_same_backend = stored.is_none_or(|stored| stored.kind() == (mechanism, backend));
    let schema = schema_of(mechanism, backend).unwrap_or(&Value::Null);
    // Stored secrets are still hidden here, so an old placeholder does not block a change of other settings.
    violations.extend(portcullis_backends::unfilled_secrets(mechanism, backend, &settings));
    // These are the values that `hide` has seen. They can lack newer defaults.
    let originals: Value = match stored {
        Some(stored) if is_same_backend => serde_json::from_str(stored.text()).unwrap_or_default(),
        _ => Value::Null,
    };
    let mut restored = restore_hidden(schema, &mut settings, &originals, is_same_backend, violations);

    let settings = match ParsedSettings::new(mechanism, backend, &settings) {
        Ok(settings) => settings,
        Err(faults) => {
            add_new_faults(faults, violations);
            return CheckedSettings::default();
        }
    };
    check_size(settings.text(), violations);
    if let Some(stored) = stored {
        refuse_redirected(schema, stored.json(), settings.json(), &mut restored, violations);
    }
    CheckedSettings {
        parsed: settings,
        has_stored_secrets: !restored.is_empty(),
    }
}

/// Like [`check_settings`], for the settings of the OpenID provider. `stored` is null if there are none.
pub(crate) fn check_provider(mut settings: Value, stored: &Value) -> Result<OpenIdProvider, Vec<Violation>> {
    let schema = OpenIdProvider::schema();
    let mut violations = OpenIdProvider::unfilled_secrets(&settings);
    let mut restored = restore_hidden(schema, &mut settings, stored, true, &mut violations);
    match OpenIdProvider::read(&settings) {
        Ok(provider) => {
            let json = provider.json();
            check_size(&json.to_string(), &mut violations);
            refuse_redirected(schema, stored, &json, &mut restored, &mut violations);
            if violations.is_empty() {
                return Ok(provider);
            }
        }
        Err(faults) => add_new_faults(faults, &mut violations),
    }
    Err(violations)
}

/// A hidden value that could not be restored is reported already.
fn add_new_faults(mut faults: Vec<Violation>, violations: &mut Vec<Violation>) {
    faults.retain(|fault| violations.iter().all(|known| known.field != fault.field));
    violations.append(&mut faults);
}

fn check_size(settings: &str, violations: &mut Vec<Violation>) {
    let size = settings.len();
    if size > MAX_SETTINGS_BYTES {
        let limit = byte_size(MAX_SETTINGS_BYTES);
        let why = format!("have {size} bytes, but the limit is {limit}: {USE_FILES}");
        violations.push(Violation::new("settings", why));
    }
}

/// Turns the restored secrets into violations if another server could receive them now.
fn refuse_redirected(
    schema: &Value,
    before: &Value,
    after: &Value,
    restored: &mut Vec<RestoredSecret>,
    violations: &mut Vec<Violation>,
) {
    if !restored.is_empty()
        && let Some(changed) = changed_receiver(schema, "settings", before, after)
    {
        for RestoredSecret { path, name } in restored.drain(..) {
            let why = format!("Enter {name} again, because {changed} has changed.");
            violations.push(Violation::new(path, why));
        }
    }
}

/// Replaces the hidden values with the stored ones. Nothing is taken from the settings of another backend.
fn restore_hidden(
    schema: &Value,
    settings: &mut Value,
    originals: &Value,
    is_same_backend: bool,
    violations: &mut Vec<Violation>,
) -> Vec<RestoredSecret> {
    let mut restored = Vec::new();
    visit_hidden(schema, "settings", settings, Some(originals), &mut |hidden| {
        if !hidden.mask.hides(hidden.value) {
            return;
        }
        let name = name_in_sentence(hidden.schema);
        let why = match hidden.other.filter(|stored| !stored.is_null()) {
            Some(stored) if hidden.mask == HiddenPart::Nothing => {
                *hidden.value = stored.clone();
                return;
            }
            Some(stored) if hidden.mask == HiddenPart::Whole || hidden.mask.apply(stored) == *hidden.value => {
                *hidden.value = stored.clone();
                restored.push(RestoredSecret {
                    path: hidden.path.to_owned(),
                    name,
                });
                return;
            }
            Some(_) => {
                format!("Enter {name} in full: `{HIDDEN}` stands for a stored value only if the rest is unchanged.")
            }
            None if is_same_backend => {
                format!("Enter {name}: `{HIDDEN}` stands for a stored value, and there is none.")
            }
            None => format!("Enter {name} again, because the backend has changed."),
        };
        // Several alternatives of the schema may mark the same field.
        if violations.iter().all(|known| known.field != hidden.path) {
            violations.push(Violation::new(hidden.path, why));
        }
    });
    restored
}

/// A `file:NAME` or `env:NAME` that is new in its field, or that can reach another server now.
pub(crate) fn redirected_reference(before: Option<&ParsedSettings>, after: &ParsedSettings) -> Option<String> {
    let (mechanism, backend) = after.kind();
    let schema = schema_of(mechanism, backend).unwrap_or(&Value::Null);
    let before = before.filter(|before| {
        before.kind() == after.kind() && changed_receiver(schema, "settings", before.json(), after.json()).is_none()
    });
    let allowed = before.map(ParsedSettings::named_secrets).unwrap_or_default();
    let mut references = after.named_secrets().into_iter();
    references
        .find(|reference| !allowed.contains(reference))
        .map(|reference| reference.name)
}

/// The name of the first changed setting that can decide which server receives the secrets.
fn changed_receiver(schema: &Value, name: &str, before: &Value, after: &Value) -> Option<String> {
    // Backends treat null and empty text as absent.
    let is_absent = |value: &Value| value.is_null() || value == "";
    if is_marked(schema, KEEPS_SECRETS) || before == after || (is_absent(before) && is_absent(after)) {
        return None;
    }
    let is_group = [before, after]
        .iter()
        .all(|value| is_absent(value) || value.is_object());
    if is_group && let Some(properties) = schema.get("properties") {
        let objects = [before, after].into_iter().filter_map(Value::as_object);
        return objects.flat_map(Map::keys).find_map(|name| {
            let [schema, before, after] =
                [properties, before, after].map(|object| object.get(name).unwrap_or(&Value::Null));
            changed_receiver(schema, name, before, after)
        });
    }
    // Titles of switches, choices and lists need quotes in a sentence.
    let is_line = schema.get("type").is_some_and(|kind| kind == "string") && !is_marked(schema, "x-lines");
    if is_line {
        return Some(name_in_sentence(schema));
    }
    let title = schema.get("title").and_then(Value::as_str).unwrap_or(name);
    Some(format!("\"{title}\""))
}

/// The name of a setting within a sentence: `the password`, `the URL`.
fn name_in_sentence(schema: &Value) -> String {
    let title = schema.get("title").and_then(Value::as_str).unwrap_or("value");
    let mut letters = title.chars();
    match (letters.next(), letters.next()) {
        (Some(first), Some(second)) if second.is_lowercase() => {
            format!("the {}{second}{}", first.to_lowercase(), letters.as_str())
        }
        _ => format!("the {title}"),
    }
}

/// A value that is hidden from some role.
struct HiddenValue<'a> {
    mask: HiddenPart,
    path: &'a str,
    schema: &'a Value,
    value: &'a mut Value,
    /// The value at the same path of other settings.
    other: Option<&'a Value>,
}

/// Walks through schema and settings together and visits every value that is hidden from some role.
fn visit_hidden(
    schema: &Value,
    path: &str,
    value: &mut Value,
    other: Option<&Value>,
    visit: &mut dyn FnMut(HiddenValue<'_>),
) {
    if let Some(mask) = HiddenPart::of_value(schema, value) {
        visit(HiddenValue {
            mask,
            path,
            schema,
            value,
            other,
        });
    }
    if is_marked(schema, "x-secret") {
        return;
    }
    // A value is hidden if one alternative of the schema marks it.
    for alternative in alternatives(schema) {
        visit_hidden(alternative, path, value, other, visit);
    }
    match value {
        Value::Object(fields) => {
            let properties = schema.get("properties");
            let additional = schema.get("additionalProperties");
            for (name, field) in fields {
                // The headers of a request have no names in the schema, but can be secrets.
                let named = properties.and_then(|properties| properties.get(name));
                if let Some(schema) = named.or(additional) {
                    let other = other.and_then(|other| other.get(name));
                    visit_hidden(schema, &format!("{path}.{name}"), field, other, visit);
                }
            }
        }
        Value::Array(items) => {
            if let Some(schema) = schema.get("items") {
                for (at, item) in items.iter_mut().enumerate() {
                    let other = other.and_then(|other| other.get(at));
                    visit_hidden(schema, &format!("{path}.{at}"), item, other, visit);
                }
            }
        }
        _ => {}
    }
}

fn has_property(schema: &Value, name: &str) -> bool {
    let properties = schema.get("properties");
    properties.is_some_and(|properties| properties.get(name).is_some())
        || alternatives(schema).any(|schema| has_property(schema, name))
}

fn alternatives(schema: &Value) -> impl Iterator<Item = &Value> {
    let lists = ["oneOf", "anyOf", "allOf"]
        .into_iter()
        .filter_map(|word| schema.get(word)?.as_array());
    lists.flatten()
}

fn is_marked(schema: &Value, mark: &str) -> bool {
    schema.get(mark) == Some(&Value::Bool(true))
}

#[cfg(test)]
mod tests;
