//! MongoDB filters with placeholders.
//!
//! Client values become BSON strings in the finished document and are never parsed, so they cannot be operators or names. Settings can use
//! only comparison operators.

use mongodb::bson::{Bson, Document};
use portcullis_model::auth::Credentials;
use portcullis_model::fields::Violation;
use serde_json::{Map, Number, Value};

use crate::lookups::json;
use crate::lookups::spelling::is_name_of_source;
use crate::lookups::template::{Placeholder, Template, TemplatePart, distinct};

/// Allowed operators. Others run code or read several documents.
const OPERATORS: [&str; 18] = [
    "$all",
    "$and",
    "$elemMatch",
    "$eq",
    "$exists",
    "$gt",
    "$gte",
    "$in",
    "$lt",
    "$lte",
    "$ne",
    "$nin",
    "$nor",
    "$not",
    "$options",
    "$or",
    "$regex",
    "$size",
];
/// Operators with patterns, in which client values are not allowed.
const PATTERNS: [&str; 2] = ["$regex", "$options"];
/// How deep values may be nested in the filter.
const MAX_DEPTH: usize = 16;

type JsonObject = Map<String, Value>;

/// Checks the setting `filter`.
pub(super) fn check(filter: &JsonObject, violations: &mut Vec<Violation>) {
    if filter.is_empty() {
        let why = "must not be empty: it finds the document of a client";
        violations.push(Violation::new("filter", why));
    }
    check_members("filter", filter, MAX_DEPTH, violations);
}

fn check_members(path: &str, object: &JsonObject, levels: usize, violations: &mut Vec<Violation>) {
    for (name, value) in object {
        let path = format!("{path}.{name}");
        match check_name(name) {
            Ok(()) => check_value(path, value, PATTERNS.contains(&name.as_str()), levels, violations),
            Err(why) => violations.push(Violation::new(path, why)),
        }
    }
}

fn check_name(name: &str) -> Result<(), String> {
    if name.contains("${") {
        return Err("has a placeholder in its name: clients must not choose what is compared".to_owned());
    }
    if name.contains('\0') {
        return Err("has a NUL in its name".to_owned());
    }
    if name.starts_with('$') && !OPERATORS.contains(&name) {
        return Err(format!(
            "is not an allowed operator; allowed are {}",
            OPERATORS.join(", ")
        ));
    }
    Ok(())
}

fn check_value(path: String, value: &Value, is_pattern: bool, levels: usize, violations: &mut Vec<Violation>) {
    let Some(levels) = levels.checked_sub(1) else {
        let why = format!("is nested more than {MAX_DEPTH} levels deep");
        violations.push(Violation::new(path, why));
        return;
    };
    match value {
        Value::String(text) => {
            let why = match Template::parse_strictly(text) {
                Ok(template) if is_pattern && template.placeholders().next().is_some() => {
                    "has a placeholder in a pattern: a client could send one that matches all users".to_owned()
                }
                Ok(_) => return,
                Err(why) => why,
            };
            violations.push(Violation::new(path, why));
        }
        Value::Array(items) => {
            for (number, item) in items.iter().enumerate() {
                check_value(format!("{path}.{number}"), item, is_pattern, levels, violations);
            }
        }
        Value::Object(members) => check_members(&path, members, levels, violations),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// The placeholders of a filter.
pub(super) fn inputs(filter: &JsonObject) -> Vec<Placeholder> {
    let mut found = Vec::new();
    let _document = convert(filter, &mut |template| {
        found.extend(template.placeholders().cloned());
        Some(String::new())
    });
    distinct(found.iter())
}

/// A field that a filter compares with a name of the client.
pub(super) struct NameField {
    pub(super) path: String,
    pub(super) placeholder: Placeholder,
}

pub(super) fn name_fields(filter: &JsonObject) -> Vec<NameField> {
    let mut found = Vec::new();
    for (path, value) in filter {
        if let ("$and" | "$or", Value::Array(parts)) = (path.as_str(), value) {
            found.extend(parts.iter().filter_map(Value::as_object).flat_map(name_fields));
        } else if let Some(text) = value.get("$eq").unwrap_or(value).as_str()
            && let Ok(template) = Template::parse_strictly(text)
            && let [TemplatePart::Value(placeholder)] = template.parts()
            && is_name_of_source(placeholder)
            && !path.starts_with('$')
        {
            found.push(NameField {
                path: path.clone(),
                placeholder: placeholder.clone(),
            });
        }
    }
    found
}

/// The filter for a client. `None` if a value is not UTF-8, so that no document can have it.
pub(super) fn render(filter: &JsonObject, credentials: &Credentials) -> Option<Document> {
    convert(filter, &mut |template| {
        String::from_utf8(template.render(credentials)).ok()
    })
}

/// Renders the text of a template.
type Renderer<'r> = dyn FnMut(&Template) -> Option<String> + 'r;

fn convert(object: &JsonObject, render: &mut Renderer<'_>) -> Option<Document> {
    let members = object.iter();
    members
        .map(|(name, value)| Some((name.clone(), to_bson(value, render)?)))
        .collect()
}

fn to_bson(value: &Value, render: &mut Renderer<'_>) -> Option<Bson> {
    Some(match value {
        Value::Null => Bson::Null,
        Value::Bool(flag) => Bson::Boolean(*flag),
        Value::Number(number) => number_to_bson(number),
        Value::String(text) => Bson::String(render(&Template::parse_strictly(text).ok()?)?),
        Value::Array(items) => {
            let items = items.iter().map(|item| to_bson(item, render));
            Bson::Array(items.collect::<Option<_>>()?)
        }
        Value::Object(members) => Bson::Document(convert(members, render)?),
    })
}

/// Converts whole floats to integers, because `google.protobuf.Struct` has only floats.
fn number_to_bson(number: &Number) -> Bson {
    let whole = || json::number(number.as_f64()?)?.as_i64();
    match number.as_i64().or_else(whole) {
        Some(whole) => Bson::Int64(whole),
        None => Bson::Double(number.as_f64().unwrap_or(f64::NAN)),
    }
}

#[cfg(test)]
mod tests {
    use mongodb::bson::doc;
    use portcullis_model::auth::{Credentials, Secret};
    use serde_json::{Value, json};

    use super::{check, inputs, render};

    fn violations(filter: &Value) -> Vec<String> {
        let mut violations = Vec::new();
        check(filter.as_object().unwrap(), &mut violations);
        violations.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn client_values_become_strings_and_nothing_else() {
        let filter =
            json!({"username": "${username}", "$or": [{"a": "x${password}y"}, {"n": 1.0}], "on": {"$ne": false}});
        assert_eq!(violations(&filter), [""; 0]);
        let filter = filter.as_object().unwrap();
        let hostile = r#"{"$ne": ""}"#;
        let credentials = Credentials {
            username: hostile.to_owned(),
            password: Some(Secret::new(hostile)),
            ..Credentials::default()
        };
        let expected = doc! {
            "username": hostile,
            "$or": [{"a": format!("x{hostile}y")}, {"n": 1_i64}],
            "on": {"$ne": false},
        };
        assert_eq!(render(filter, &credentials).unwrap(), expected);
        assert_eq!(inputs(filter).len(), 2);
        let no_text = Credentials {
            password: Some(Secret::new([255])),
            ..Credentials::default()
        };
        assert!(render(filter, &no_text).is_none());
    }

    #[test]
    fn operators_that_run_code_are_refused_at_any_depth() {
        for filter in [
            json!({"$where": "this.a == '${username}'"}),
            json!({"$expr": {"$function": {"body": "x", "args": [], "lang": "js"}}}),
            json!({"a": {"$function": {}}}),
            json!({"$and": [{"b": {"$accumulator": {}}}]}),
            json!({"$jsonSchema": {}}),
            json!({"$comment": "x"}),
        ] {
            let violations = violations(&filter);
            assert!(
                violations[0].contains("not an allowed operator"),
                "{filter}: {violations:?}"
            );
        }
    }

    #[test]
    fn all_violations_of_a_filter_are_reported() {
        let found = violations(&json!({
            "${username}": 1,
            "a": "${user}",
            "b": {"$regex": "^${username}$"},
            "c": [{"$where": "1"}],
        }));
        let named: Vec<_> = found
            .iter()
            .map(|violation| violation.split('`').nth(1).unwrap())
            .collect();
        assert_eq!(
            named,
            ["filter.${username}", "filter.a", "filter.b.$regex", "filter.c.0.$where"]
        );
        assert!(violations(&json!({}))[0].contains("must not be empty"));
        let deep = (0..20).fold(json!(1), |inner, _| json!({"a": inner}));
        assert!(violations(&deep)[0].contains("16 levels"));
    }
}
