//! Reads settings from a submitted form. Empty fields and unchanged defaults are left out, so that later defaults apply.

use portcullis_backends::HIDDEN;
use portcullis_model::text::with_line_feeds;
use serde_json::{Map, Number, Value};

use super::data::FormData;
use super::fields::{FieldKind, FormField};
use super::objects::{read_json, read_object, valid_lines};
use super::render::shown_text;
use crate::ui::FormErrors;

/// Returns the settings. Unchanged fields, and secrets that were left empty, come from `before`, the settings that the form has shown.
pub(crate) fn read_settings(
    fields: &[FormField],
    input: &FormData,
    before: &Map<String, Value>,
    errors: &mut FormErrors,
) -> Map<String, Value> {
    SettingsReader { input, errors }.object(fields, "settings", before)
}

/// Adds an error for each secret that only a lost draft had, and that was not entered again. Without it, the stored secret would silently
/// be kept or removed.
pub(crate) fn require_draft_secrets(fields: &[FormField], input: &FormData, errors: &mut FormErrors) {
    require_secrets_in(fields, "settings", input, errors);
}

fn require_secrets_in(fields: &[FormField], parent: &str, input: &FormData, errors: &mut FormErrors) {
    const EXPIRED: &str = "must be entered again, because the draft has expired";
    for field in fields {
        let control = format!("{parent}.{}", field.name);
        let was_in_draft = |control: &str| input.has(&format!("{control}.typed"));
        let text = input.text(&control);
        match &field.kind {
            FieldKind::Group(fields) => require_secrets_in(fields, &control, input, errors),
            FieldKind::Secret { .. } => {
                let is_kept = text.is_empty() && !input.has(&format!("{control}.remove"));
                if is_kept && was_in_draft(&control) {
                    errors.add(control, EXPIRED);
                }
            }
            FieldKind::SecretMap { .. } => {
                let object = object_or_empty(read_object(text).ok().as_ref());
                let hidden = object.iter().filter(|(_, value)| *value == HIDDEN);
                for (name, _) in hidden.filter(|(name, _)| was_in_draft(&format!("{control}.{name}"))) {
                    errors.add(&control, format!("`{name}` {EXPIRED}"));
                }
            }
            _ => {}
        }
    }
}

struct SettingsReader<'a> {
    input: &'a FormData,
    errors: &'a mut FormErrors,
}

impl SettingsReader<'_> {
    fn object(&mut self, fields: &[FormField], parent: &str, before: &Map<String, Value>) -> Map<String, Value> {
        let mut object = Map::new();
        if self.input.has_within(parent) {
            // Settings without effect have no control.
            let has_control = |name: &str| fields.iter().any(|field| field.name == name);
            object.extend(before.clone().into_iter().filter(|(name, _)| !has_control(name)));
        }
        for field in fields {
            let control = format!("{parent}.{}", field.name);
            if let Some(value) = self.value(field, &control, before.get(&field.name)) {
                object.insert(field.name.clone(), value);
            }
        }
        object
    }

    fn value(&mut self, field: &FormField, control: &str, before: Option<&Value>) -> Option<Value> {
        let text = self.input.text(control).replace("\r\n", "\n");

        match &field.kind {
            FieldKind::Flag => {
                let is_on = self.input.has(control);
                let is_on_by_default = field.default == Value::Bool(true);
                if is_on == is_on_by_default {
                    None
                } else {
                    Some(Value::Bool(is_on))
                }
            }
            FieldKind::Secret { .. } => self.secret(&text, control, before),
            FieldKind::Group(fields) => {
                let object = self.object(fields, control, &object_or_empty(before));
                (!object.is_empty()).then_some(Value::Object(object))
            }
            FieldKind::OneOf(alternatives) => {
                let chosen = self.input.text(control);
                let chosen = alternatives.iter().find(|alternative| alternative.name == chosen)?;
                let mut object = Map::from_iter([("name".to_owned(), chosen.name.as_str().into())]);
                object.extend(self.object(&chosen.fields, &format!("{control}.{}", chosen.name), &Map::new()));
                Some(Value::Object(object))
            }
            _ => self.typed_value(field, control, &text, before),
        }
    }

    /// Reads a field whose control has shown its value as text.
    fn typed_value(&mut self, field: &FormField, control: &str, text: &str, before: Option<&Value>) -> Option<Value> {
        let is_sent = self.input.has(control);
        let trimmed = text.trim();
        // Some defaults are allowed only with other settings, so they must not count as given.
        if is_text_of(&field.default, &field.kind, text) {
            return None;
        }
        if is_sent && before.is_some_and(|before| is_text_of(before, &field.kind, text)) {
            return before.cloned();
        }
        // An empty name of a column or a claim means that there is none.
        let may_be_empty = is_sent && field.kind == FieldKind::Text && field.default.is_string();
        if trimmed.is_empty() && !may_be_empty {
            return None;
        }

        match &field.kind {
            FieldKind::Lines => Some(text.trim_end_matches('\n').into()),
            FieldKind::Number | FieldKind::Duration => {
                Some(number(trimmed).map_or_else(|| trimmed.into(), Value::Number))
            }
            FieldKind::List => Some(list(trimmed)),
            FieldKind::Map => self.valid(field, text, read_object(text)),
            FieldKind::SecretMap { .. } => Some(self.secret_map(field, text, object_or_empty(before))),
            FieldKind::Json => self.valid(field, text, read_json(text)),
            _ => Some(trimmed.into()),
        }
    }

    fn secret(&self, text: &str, control: &str, before: Option<&Value>) -> Option<Value> {
        if !text.is_empty() {
            return Some(text.trim_end_matches('\n').into());
        }
        if self.input.has(&format!("{control}.remove")) {
            return None;
        }
        before.cloned()
    }

    /// `before` has the values that the form has hidden.
    fn secret_map(&mut self, field: &FormField, text: &str, before: Map<String, Value>) -> Value {
        let mut map = read_object(text).unwrap_or_else(|why| {
            // The text is not shown again, because it could contain a secret.
            self.errors.add(&field.path, why);
            let valid = valid_lines(text).map(|(name, value)| (name.to_owned(), Value::from(value)));
            Value::Object(before.clone().into_iter().chain(valid).collect())
        });
        for (name, value) in map.as_object_mut().into_iter().flatten() {
            if let Some(kept) = before.get(name)
                && *value == HIDDEN
            {
                value.clone_from(kept);
            }
        }
        map
    }

    /// Invalid text is shown again.
    fn valid(&mut self, field: &FormField, text: &str, read: Result<Value, String>) -> Option<Value> {
        match read {
            Ok(value) => Some(value),
            Err(why) => {
                self.errors.add_with_input(&field.path, why, text);
                None
            }
        }
    }
}

/// Whether a browser sends `text` for an untouched control with this value.
fn is_text_of(value: &Value, kind: &FieldKind, text: &str) -> bool {
    let shown = shown_text(value, kind);
    // Browsers change line ends, and remove them in fields with one line.
    text == with_line_feeds(&shown) || (*kind == FieldKind::Text && text == shown.replace(['\r', '\n'], ""))
}

fn object_or_empty(value: Option<&Value>) -> Map<String, Value> {
    value.and_then(Value::as_object).cloned().unwrap_or_default()
}

fn number(text: &str) -> Option<Number> {
    match text.parse::<i64>() {
        Ok(whole) => Some(whole.into()),
        Err(_) => Number::from_f64(text.parse().ok()?),
    }
}

fn list(text: &str) -> Value {
    // Empty lines separate texts that have several lines, such as keys.
    let separator = if text.contains("-----BEGIN") { "\n\n" } else { "\n" };
    let items = text.split(separator).map(str::trim).filter(|item| !item.is_empty());
    match items.map(Value::from).collect::<Vec<_>>().as_mut_slice() {
        [only] => only.take(),
        items => items.to_vec().into(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, Value, json};

    use super::{FormData, FormErrors, read_settings, require_draft_secrets};
    use crate::form::form_fields;

    fn schema() -> Value {
        json!({"properties": {
            "server": {"type": "string"},
            "password": {"type": "string", "x-secret": true},
            "pool_size": {"type": "integer", "default": 8},
            "timeout": {"anyOf": [{"type": "number"}, {"type": "string"}], "default": 5},
            "on": {"type": "boolean"},
            "issuer": {"anyOf": [{"type": "string"}, {"type": "array", "items": {"type": "string"}}]},
            "headers": {"type": "object", "additionalProperties": {"type": "string"}},
            "secret_headers": {"type": "object", "additionalProperties": {"type": "string", "x-secret": true}},
            "ssl": {"type": "object", "properties": {"key": {"type": "string", "x-secret": true}}},
            "hash": {"oneOf": [
                {"title": "bcrypt", "properties": {"name": {"const": "bcrypt"}, "salt_rounds": {"type": "integer"}}},
                {"title": "plain", "properties": {"name": {"const": "plain"}}},
            ]},
            "checks": {"type": "array"},
        }})
    }

    fn settings(pairs: &[(&str, &str)], before: Value) -> (Value, FormErrors) {
        let mut errors = FormErrors::default();
        let before = before.as_object().cloned().unwrap_or_default();
        let input = FormData::new(pairs);
        let read = read_settings(&form_fields(&schema()), &input, &before, &mut errors);
        (Value::Object(read), errors)
    }

    #[test]
    fn settings_have_no_empty_fields() {
        let (read, errors) = settings(
            &[
                ("settings.server", " db:5432 "),
                ("settings.pool_size", ""),
                ("settings.timeout", "1m30s"),
                ("settings.on", "on"),
                ("settings.issuer", "a\r\nb"),
                ("settings.headers", "x-a: 1\nx-b: c: d"),
                ("settings.hash", "bcrypt"),
                ("settings.hash.bcrypt.salt_rounds", "11"),
                ("settings.checks", "[1]"),
            ],
            json!({}),
        );
        assert!(errors.is_empty());
        assert_eq!(
            read,
            json!({"server": "db:5432", "timeout": "1m30s", "on": true, "issuer": ["a", "b"],
                   "headers": {"x-a": "1", "x-b": "c: d"}, "hash": {"name": "bcrypt", "salt_rounds": 11}, "checks": [1]})
        );
    }

    const KEPT: &str = "******";

    #[test]
    fn an_empty_secret_field_keeps_the_secret() {
        let before = json!({"password": KEPT, "ssl": {"key": KEPT}});
        let (kept, _) = settings(&[], before.clone());
        assert_eq!(kept, json!({"password": KEPT, "ssl": {"key": KEPT}}));
        let (changed, _) = settings(
            &[("settings.password", "new"), ("settings.ssl.key.remove", "on")],
            before,
        );
        assert_eq!(changed, json!({"password": "new"}));
    }

    #[test]
    fn a_hidden_header_keeps_its_value() {
        let before = json!({"secret_headers": {"kept": "one", "changed": "two", "removed": "three"}});
        let typed = "kept: ******\r\nchanged: new\r\nadded: four";
        let (read, errors) = settings(&[("settings.secret_headers", typed)], before);
        assert!(errors.is_empty());
        assert_eq!(
            read,
            json!({"secret_headers": {"kept": "one", "changed": "new", "added": "four"}})
        );
    }

    #[test]
    fn secrets_of_an_expired_draft_must_be_entered_again() {
        let missed = |pairs: &[(&str, &str)]| {
            let mut errors = FormErrors::default();
            let input = FormData::new(pairs);
            require_draft_secrets(&form_fields(&schema()), &input, &mut errors);
            errors
        };
        let typed = [
            ("settings.password.typed", "on"),
            ("settings.ssl.key.typed", "on"),
            ("settings.secret_headers.a.typed", "on"),
            ("settings.secret_headers", "a: ******\r\nb: ******"),
        ];
        let errors = missed(&typed);
        for field in ["settings.password", "settings.ssl.key", "settings.secret_headers"] {
            assert!(
                errors.field(field).is_some_and(|why| why.contains("entered again")),
                "{field}"
            );
        }
        assert!(errors.field("settings.secret_headers").unwrap().starts_with("`a` "));
        let again = [
            ("settings.password", "again"),
            ("settings.ssl.key.remove", "on"),
            ("settings.secret_headers", "a: again"),
        ];
        assert!(missed(&[&again[..], &typed[..3]].concat()).is_empty());
        assert!(missed(&typed[3..]).is_empty());
    }

    #[test]
    fn a_line_that_is_not_a_header_is_not_shown_again() {
        let (_, errors) = settings(&[("settings.secret_headers", "a: b\nBearer hunter2")], json!({}));
        let error = errors.field("settings.secret_headers").unwrap();
        assert!(
            error.starts_with("line 2 is not") && !error.contains("hunter2"),
            "{error}"
        );
        assert_eq!(errors.invalid_input("settings.secret_headers"), None);
    }

    #[test]
    fn errors_name_the_line() {
        let (_, errors) = settings(
            &[("settings.headers", "a: b\nnonsense"), ("settings.checks", "[")],
            json!({}),
        );
        assert!(
            errors
                .field("settings.headers")
                .unwrap()
                .starts_with("line 2 is not `name: value`")
        );
        assert!(errors.field("settings.checks").unwrap().contains("is not valid JSON"));
    }

    #[test]
    fn headers_can_be_json_and_an_error_keeps_the_stored_ones() {
        let before = json!({"secret_headers": {"kept": "one"}});
        let (read, _) = settings(
            &[("settings.secret_headers", r#"{"kept": "******", "b": "two"}"#)],
            before.clone(),
        );
        assert_eq!(read, json!({"secret_headers": {"kept": "one", "b": "two"}}));
        let (read, errors) = settings(&[("settings.secret_headers", r#"{"kept": "******""#)], before.clone());
        assert!(!errors.is_empty());
        assert_eq!(read, before);
    }

    #[test]
    fn fields_that_are_sent_as_they_were_shown_keep_their_values() {
        let before = json!({"server": " a\nb ", "issuer": ["c\r\nd"], "ssl": {"versions": ["tlsv1.3"]}});
        let shown = [
            ("settings.server", " ab "),
            ("settings.issuer", "c\r\nd"),
            ("settings.ssl.key", ""),
        ];
        assert_eq!(settings(&shown, before.clone()).0, before);
    }

    #[test]
    fn an_empty_form_has_no_errors() {
        for kind in portcullis_backends::kinds() {
            let fields = form_fields(&kind.schema);
            let mut errors = FormErrors::default();
            let read = read_settings(&fields, &FormData::default(), &Map::new(), &mut errors);
            assert!(errors.is_empty(), "{}:{}", kind.mechanism, kind.backend);
            assert!(read.values().all(|value| !value.is_null()));
        }
    }

    #[test]
    fn defaults_are_left_out() {
        let (read, _) = settings(&[("settings.pool_size", "8"), ("settings.timeout", "5s")], json!({}));
        assert_eq!(read, json!({}));
        let (read, _) = settings(
            &[("settings.pool_size", "9"), ("settings.timeout", "6s")],
            json!({"pool_size": 8}),
        );
        assert_eq!(read, json!({"pool_size": 9, "timeout": "6s"}));
        let (read, _) = settings(&[("settings.pool_size", "8")], json!({"pool_size": 9}));
        assert_eq!(read, json!({}), "it is the default again");
    }
}
