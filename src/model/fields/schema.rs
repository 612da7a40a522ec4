//! JSON schemas of structs, for forms, the API and the command line.
//!
//! The doc comment of a field contains its label (`/// # Pool size`) and its help. Other marks are attributes of the struct.
//!
//! Marks for forms: `x-summary` describes the type in a few words. `x-basic` lists the fields that are not folded, in order. `x-initial` has
//! the values with which a new form starts. `x-when` shows a field only while other fields have one of the listed values. `x-section` folds
//! fields together. `x-labels` has the words for the values of a choice; the empty value is the absent field. `x-expects` lists what the backend
//! must return. `x-milliseconds` has the bounds of a duration. `examples` has complete settings.

use std::any::TypeId;
use std::collections::BTreeMap;

use parking_lot::Mutex;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, Schema};
use serde_json::{Map, Value, json};

/// Marks fields that cannot decide who receives the secrets of an authenticator: if one changes, stored secrets are kept. If any other
/// field changes, the operator must enter them again.
pub const KEEPS_SECRETS: &str = "x-keeps-secrets";
/// Marks fields that have no effect.
pub(super) const DEPRECATED: &str = "deprecated";

/// The schema of a struct, generated once.
pub fn schema<T: JsonSchema + 'static>() -> &'static Value {
    static SCHEMAS: Mutex<BTreeMap<TypeId, &'static Value>> = Mutex::new(BTreeMap::new());

    let known = SCHEMAS.lock().get(&TypeId::of::<T>()).copied();
    known.unwrap_or_else(|| {
        // The lock is not held here, because defaults in a schema may need other schemas.
        let settings = SchemaSettings::draft2020_12().with(|settings| {
            settings.inline_subschemas = true;
            settings.meta_schema = None;
        });
        let generator = settings.with_transform(RecursiveTransform(simplify)).into_generator();
        let generated = Box::leak(Box::new(generator.into_root_schema_for::<T>().to_value()));
        SCHEMAS.lock().entry(TypeId::of::<T>()).or_insert(generated)
    })
}

/// Whether a value means the same as an absent field.
pub fn is_empty(value: &Value) -> bool {
    value.is_null() || *value == json!("") || *value == json!([]) || *value == json!({})
}

/// Simplifies the schemas of schemars, so that readers need to know only one form of each type.
fn simplify(schema: &mut Schema) {
    let Some(members) = schema.as_object_mut() else {
        return;
    };
    members.shift_remove("format");
    remove_null(members);
    join_choices(members);
    remove_useless_defaults(members);
    if members.get("properties").is_some_and(Value::is_object) {
        members.entry("additionalProperties").or_insert(false.into());
    }
}

/// An optional field is left out instead of being null.
fn remove_null(members: &mut Map<String, Value>) {
    if let Some(Value::Array(types)) = members.get_mut("type") {
        types.retain(|name| name != "null");
        let only = types.pop().unwrap_or_default();
        members.insert("type".to_owned(), only);
    }
    if let Some(Value::Array(words)) = members.get_mut("enum") {
        words.retain(|word| !word.is_null());
    }
    if let Some(Value::Array(alternatives)) = members.get_mut("anyOf") {
        alternatives.retain(|alternative| alternative.get("type") != Some(&json!("null")));
        if let [Value::Object(only)] = alternatives.as_mut_slice() {
            let only = std::mem::take(only);
            members.shift_remove("anyOf");
            for (name, value) in only {
                members.entry(name).or_insert(value);
            }
        }
    }
}

/// schemars writes a choice as `oneOf` if its values have doc comments. This turns it into a plain `enum`.
fn join_choices(members: &mut Map<String, Value>) {
    let words = |one: &Value| match (one.get("const"), one.get("enum")) {
        (Some(word), _) => Some(vec![word.clone()]),
        (None, words) => words.and_then(Value::as_array).cloned(),
    };
    let alternatives = members.get("oneOf").and_then(Value::as_array);
    let words: Option<Vec<_>> = alternatives.and_then(|all| all.iter().map(words).collect());
    if let Some(words) = words {
        members.shift_remove("oneOf");
        members.insert("type".to_owned(), "string".into());
        members.insert("enum".to_owned(), words.concat().into());
    }
}

fn remove_useless_defaults(members: &mut Map<String, Value>) {
    // A default below the minimum means that the value follows from other fields.
    let number = |name: &str| members.get(name).and_then(Value::as_u64);
    if members.get("default").is_some_and(is_empty) || number("default") < number("minimum") {
        members.shift_remove("default");
    }
    let required = members.get("required").cloned().unwrap_or_default();
    if let Some(Value::Object(properties)) = members.get_mut("properties") {
        for name in required.as_array().into_iter().flatten().filter_map(Value::as_str) {
            if let Some(Value::Object(property)) = properties.get_mut(name) {
                property.shift_remove("default");
            }
        }
    }
}

/// `#[schemars(transform = required(&["server"]))]` names fields that must be given.
pub fn required(names: &'static [&'static str]) -> impl FnMut(&mut Schema) {
    move |schema| {
        let required = schema.ensure_object().entry("required").or_insert_with(|| json!([]));
        if let Value::Array(required) = required {
            required.extend(names.iter().map(|name| Value::from(*name)));
        }
    }
}

/// `#[schemars(transform = ignored(&["auto_reconnect"]))]` names fields of EMQX that are accepted and have no effect.
pub fn ignored(names: &'static [&'static str]) -> impl FnMut(&mut Schema) {
    move |schema| {
        let properties = schema.ensure_object().entry("properties").or_insert_with(|| json!({}));
        for name in names {
            let help = "Accepted from EMQX. Has no effect.";
            if let Value::Object(properties) = properties {
                let property = json!({"title": name, "description": help, DEPRECATED: true});
                properties.insert((*name).to_owned(), property);
            }
        }
    }
}

/// `#[schemars(transform = marked("x-lines", &["query"]))]` sets a mark at these fields.
pub fn marked(mark: &'static str, names: &'static [&'static str]) -> impl FnMut(&mut Schema) {
    marked_with(mark, true.into(), names)
}

/// `#[schemars(transform = section("Proxy", &["proxy"]))]` lets forms fold these fields under a title.
pub fn section(title: &'static str, names: &'static [&'static str]) -> impl FnMut(&mut Schema) {
    marked_with("x-section", title.into(), names)
}

fn marked_with(mark: &'static str, value: Value, names: &'static [&'static str]) -> impl FnMut(&mut Schema) {
    move |schema| {
        let mut properties = schema.get_mut("properties").and_then(Value::as_object_mut);
        for name in names {
            let property = properties.as_mut().and_then(|properties| properties.get_mut(*name));
            debug_assert!(property.is_some(), "`{mark}` names the unknown field `{name}`");
            if let Some(Value::Object(property)) = property {
                property.insert(mark.to_owned(), value.clone());
            }
        }
    }
}
