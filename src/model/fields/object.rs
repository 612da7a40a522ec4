//! Reads structs from JSON objects, and reports all errors at once.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::de::{DeserializeOwned, Deserializer};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::schema::{DEPRECATED, is_empty, schema};
use super::spelling::unknown;
use crate::text::without_value;

/// An error in one field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("`{field}`: {why}")]
pub struct Violation {
    /// Path of the field (`settings.ssl.verify`).
    pub field: String,
    /// What is wrong and what would be right.
    pub why: String,
}

impl Violation {
    /// `field` is a path in the object that is read; empty for the object itself.
    pub fn new(field: impl Into<String>, why: impl Into<String>) -> Self {
        Self {
            field: field.into(),
            why: why.into(),
        }
    }

    /// Puts the name of the object before the path.
    pub fn within(self, object: &str) -> Self {
        let field = match self.field.as_str() {
            "" => object.to_owned(),
            field => format!("{object}.{field}"),
        };
        Self { field, ..self }
    }
}

/// A struct that is read from a JSON object. Its schema names the fields, the required ones, and the bounds of numbers. The struct
/// must be `#[serde(default)]`, because each field is first read alone.
pub trait Fields: DeserializeOwned + Serialize + JsonSchema + 'static {
    /// Checks rules between fields, and sets fields that follow from others. Invalid fields have their defaults here.
    fn check(&mut self, _violations: &mut Vec<Violation>) {}
}

impl<T: Fields> Fields for Option<T> {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        if let Some(fields) = self {
            fields.check(violations);
        }
    }
}

/// Reads an object. `null` counts as absent, as in EMQX's files.
pub fn read<T: Fields>(given: &Value) -> Result<T, Vec<Violation>> {
    let Some(given) = given.as_object() else {
        return Err(vec![Violation::new("", "must be an object")]);
    };
    let mut accepted = Map::new();
    let mut violations = Vec::new();
    for (name, value) in given.iter().filter(|(_, value)| !value.is_null()) {
        match read_field::<T>(name, value) {
            Ok(Some(value)) => {
                accepted.insert(name.clone(), value);
            }
            Ok(None) => {}
            Err(found) => violations.extend(found.into_iter().map(|violation| violation.within(name))),
        }
    }

    let required = schema::<T>().get("required").and_then(Value::as_array);
    let required = required.into_iter().flatten().filter_map(Value::as_str);
    let missing = required.filter(|name| given.get(*name).is_none_or(is_empty));
    violations.extend(missing.map(|name| Violation::new(name, "is required")));

    let fields = T::deserialize(Value::Object(accepted));
    let mut fields = fields.map_err(|error| vec![Violation::new("", without_value(&error.to_string()))])?;
    fields.check(&mut violations);

    // Each field keeps only its first violation.
    let mut named = BTreeSet::new();
    violations.retain(|violation| named.insert(violation.field.clone()));
    if violations.is_empty() {
        Ok(fields)
    } else {
        Err(violations)
    }
}

/// The value of a field in a form that serde can read; nothing if the field has no effect.
fn read_field<T: Fields>(name: &str, given: &Value) -> Result<Option<Value>, Vec<Violation>> {
    let wrong = |why: String| vec![Violation::new("", why)];
    let properties = schema::<T>().get("properties").and_then(Value::as_object);
    let Some(property) = properties.and_then(|properties| properties.get(name)) else {
        let known = properties
            .into_iter()
            .flatten()
            .filter(|(_, property)| !is_deprecated(property));
        let known: Vec<_> = known.map(|(name, _)| name.as_str()).collect();
        return Err(wrong(unknown(name, &known)));
    };
    if is_deprecated(property) {
        return Ok(None);
    }
    let value = check_value(given, property).map_err(wrong)?;
    // Each field is read alone, because serde stops at the first error and does not name the field.
    match T::deserialize(Value::Object(Map::from_iter([(name.to_owned(), value.clone())]))) {
        Ok(_) => Ok(Some(value)),
        Err(error) => {
            // The text is JSON if it comes from `as_error`.
            let text = error.to_string();
            Err(serde_json::from_str(&text).unwrap_or_else(|_| wrong(without_value(&text).to_owned())))
        }
    }
}

fn is_deprecated(property: &Value) -> bool {
    property.get(DEPRECATED) == Some(&Value::Bool(true))
}

/// Checks the type and bounds of a value. Whole numbers may also be text, as EMQX writes some, or floating
/// point, as all numbers of a `google.protobuf.Struct` are.
fn check_value(given: &Value, property: &Value) -> Result<Value, String> {
    let bound = |name: &str, default| property.get(name).and_then(Value::as_u64).unwrap_or(default);
    if let Some(words) = property.get("enum").and_then(Value::as_array)
        && !words.contains(given)
    {
        let words: Vec<_> = words.iter().filter_map(Value::as_str).collect();
        return Err(format!("must be one of `{}`", words.join("`, `")));
    }
    match (property.get("type").and_then(Value::as_str), given) {
        (Some("integer"), _) => return whole_number(given, bound("minimum", 0), bound("maximum", u64::MAX)),
        (Some("array"), Value::Array(items)) => {
            let min = bound("minItems", 0);
            let max = bound("maxItems", u64::MAX);
            if !(min..=max).contains(&(items.len() as u64)) {
                return Err(format!("must be a list of {min} to {max} items"));
            }
        }
        (Some("array"), _) => return Err("must be a list".to_owned()),
        (Some("boolean"), other) if !other.is_boolean() => return Err("must be true or false".to_owned()),
        (Some("string"), other) if !other.is_string() => return Err("must be text".to_owned()),
        (Some("object"), other) if !other.is_object() => return Err("must be an object".to_owned()),
        _ => {}
    }
    Ok(given.clone())
}

fn whole_number(given: &Value, min: u64, max: u64) -> Result<Value, String> {
    let number: Option<u64> = match given {
        Value::String(text) => text.parse().ok(),
        other => other.as_f64().and_then(|number| number.to_string().parse().ok()),
    };
    match number {
        Some(number) if (min..=max).contains(&number) => Ok(number.into()),
        _ => Err(format!("must be a whole number from {min} to {max}")),
    }
}

/// `#[serde(deserialize_with = "nested")]` reads an object in a field.
pub fn nested<'de, T: Fields, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    read(&Value::deserialize(deserializer)?).map_err(as_error)
}

/// `#[serde(deserialize_with = "nested_list")]` reads a list of objects in a field.
pub fn nested_list<'de, T: Fields, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<T>, D::Error> {
    let mut list = Vec::new();
    let mut violations = Vec::new();
    for (index, item) in Vec::<Value>::deserialize(deserializer)?.iter().enumerate() {
        match read(item) {
            Ok(item) => list.push(item),
            Err(found) => violations.extend(found.into_iter().map(|violation| violation.within(&index.to_string()))),
        }
    }
    if violations.is_empty() {
        Ok(list)
    } else {
        Err(as_error(violations))
    }
}

/// Encodes several violations as one serde error, which can only be text. [`read`] decodes them.
pub fn as_error<E: serde::de::Error>(violations: Vec<Violation>) -> E {
    E::custom(serde_json::to_string(&violations).unwrap_or_default())
}

/// A field that another setting makes required or useless.
pub struct DependentField {
    name: &'static str,
    is_given: bool,
    is_needed: bool,
}

impl DependentField {
    /// The field must be given if it is used, and must not be given otherwise.
    pub const fn required(name: &'static str, is_given: bool, is_used: bool) -> Self {
        Self {
            name,
            is_given,
            is_needed: is_used,
        }
    }

    /// The field may be given only if it is used.
    pub const fn optional(name: &'static str, is_given: bool, is_used: bool) -> Self {
        Self {
            name,
            is_given,
            is_needed: is_given && is_used,
        }
    }
}

/// Checks the fields that depend on `setting`.
pub fn check_dependent(setting: &str, fields: &[DependentField], violations: &mut Vec<Violation>) {
    for field in fields {
        if field.is_given == field.is_needed {
            continue;
        }
        let why = if field.is_needed {
            "is required"
        } else {
            "has no effect"
        };
        violations.push(Violation::new(field.name, format!("{why} with this `{setting}`")));
    }
}

/// Writes the JSON object with its defaults. Leaves out `null`, and empty values unless they replace a default.
pub fn to_json<T: Fields>(fields: &T) -> Value {
    let mut json = serde_json::to_value(fields).unwrap_or_default();
    remove_empty(&mut json, schema::<T>());
    json
}

fn remove_empty(json: &mut Value, schema: &Value) {
    let (Some(members), Some(properties)) = (json.as_object_mut(), schema.get("properties")) else {
        return;
    };
    members.retain(|name, value| {
        let property = properties.get(name).unwrap_or(&Value::Null);
        remove_empty(value, property);
        let is_unknown = property.is_null();
        let replaces_default = !value.is_null() && property.get("default").is_some();
        !is_empty(value) || is_unknown || replaces_default
    });
}

#[cfg(test)]
mod tests {
    use schemars::JsonSchema;
    use serde::{Deserialize, Serialize};
    use serde_json::{Value, json};

    use super::{Fields, Violation, nested, read, to_json};
    use crate::fields::{Texts, ignored, required};

    #[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
    #[serde(default)]
    #[schemars(transform = required(&["name"]), transform = ignored(&["old"]))]
    struct Outer {
        name: String,
        on: bool,
        #[schemars(range(min = 1, max = 8))]
        size: Option<u32>,
        names: Texts,
        color: Color,
        #[serde(deserialize_with = "nested")]
        inner: Inner,
        #[serde(flatten)]
        shared: Shared,
    }

    #[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
    #[serde(rename_all = "lowercase")]
    enum Color {
        /// Documented variants are words like the others.
        #[default]
        Red,
        Blue,
    }

    #[derive(Debug, Serialize, Deserialize, JsonSchema)]
    #[serde(default)]
    struct Inner {
        label: String,
        low: u32,
        high: u32,
    }

    impl Default for Inner {
        fn default() -> Self {
            Self {
                label: "none".to_owned(),
                low: 0,
                high: 9,
            }
        }
    }

    #[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
    #[serde(default)]
    struct Shared {
        #[schemars(range(max = 100))]
        limit: u32,
    }

    impl Fields for Outer {}

    impl Fields for Inner {
        fn check(&mut self, violations: &mut Vec<Violation>) {
            if self.low > self.high {
                violations.push(Violation::new("low", "must not be above `high`"));
            }
        }
    }

    fn violations(given: &Value) -> Vec<String> {
        let violations = read::<Outer>(given).unwrap_err();
        violations.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn every_violation_is_named_with_its_path() {
        let given = json!({
            "on": 1, "size": 9, "names": [], "color": "green", "inner": {"low": 10, "x": 1}, "limit": "many", "sise": 3,
        });
        assert_eq!(
            violations(&given),
            [
                "`on`: must be true or false",
                "`size`: must be a whole number from 1 to 8",
                "`names`: must be a text or a list of texts, none of them empty",
                "`color`: must be one of `blue`, `red`",
                "`inner.x`: is unknown; known are label, low, high",
                "`inner.low`: must not be above `high`",
                "`limit`: must be a whole number from 0 to 100",
                "`sise`: is unknown; did you mean `size`? Known are name, on, size, names, color, inner, limit",
                "`name`: is required",
            ]
        );
        assert_eq!(violations(&json!({"name": ""})), ["`name`: is required"]);
        assert_eq!(violations(&json!([])), ["``: must be an object"]);
    }

    #[test]
    fn the_json_has_all_defaults_and_can_be_read_again() {
        let given = json!({"name": "a", "on": null, "old": {}, "size": "4", "inner": {"label": "", "high": 7.0}});
        let filled = to_json(&read::<Outer>(&given).unwrap());
        let expected = json!({
            "name": "a", "on": false, "size": 4, "color": "red", "inner": {"label": "", "low": 0, "high": 7}, "limit": 0,
        });
        assert_eq!(filled, expected);
        assert_eq!(to_json(&read::<Outer>(&filled).unwrap()), filled);
    }
}
