//! Finds secrets in settings that are only the placeholder for one, such as `${JWT_SECRET}`.
//!
//! This check is no part of reading settings, because a stored authenticator with such a secret must still open.

use portcullis_model::fields::Violation;
use portcullis_model::text::{has_double_braces, has_unfilled};
use serde_json::Value;

use crate::catalog;

const WHY: &str = "has a placeholder that was not filled in, so it is no secret: enter the secret itself, \
    or write `env:PORTCULLIS_SECRET_NAME` or `file:NAME` to read it on each node";

/// Returns a violation for each such secret. No violation quotes a value.
pub fn unfilled_secrets(mechanism: &str, backend: &str, settings: &Value) -> Vec<Violation> {
    let Some(kind) = catalog::kind(mechanism, backend) else {
        return Vec::new();
    };
    unfilled_in(&kind.schema, backend, settings)
}

pub(crate) fn unfilled_in(schema: &Value, backend: &str, settings: &Value) -> Vec<Violation> {
    let mut violations = Vec::new();
    visit_secrets(schema, "settings", settings, &mut |path, text| {
        // These headers have placeholders of their own, and refuse an unknown `${…}` themselves.
        let is_template = backend == "http" && path.starts_with("settings.headers.") && text.contains("${");
        let is_unfilled = if is_template {
            has_double_braces(text)
        } else {
            has_unfilled(text)
        };
        if is_unfilled {
            violations.push(Violation::new(path, WHY));
        }
    });
    violations
}

fn visit_secrets(schema: &Value, path: &str, value: &Value, visit: &mut dyn FnMut(&str, &str)) {
    match value {
        Value::String(text) if schema.get("x-secret") == Some(&Value::Bool(true)) => visit(path, text),
        Value::Object(fields) => {
            for (name, field) in fields {
                let named = schema.get("properties").and_then(|properties| properties.get(name));
                if let Some(schema) = named.or_else(|| schema.get("additionalProperties")) {
                    visit_secrets(schema, &format!("{path}.{name}"), field, visit);
                }
            }
        }
        _ => {}
    }
}
