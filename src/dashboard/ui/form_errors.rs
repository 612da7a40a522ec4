//! Errors of a form, shown in a summary and at the fields.

use maud::{Markup, html};
use portcullis_server::admin::AdminError;
use portcullis_server::words;

use super::text::with_code;

/// A text that belongs to the field with this name.
#[derive(Clone, Debug)]
struct FieldText {
    field: String,
    text: String,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct FormErrors {
    /// The errors of single fields.
    fields: Vec<FieldText>,
    /// Errors without a field.
    general: Vec<String>,
    /// The invalid texts that the form shows again.
    inputs: Vec<FieldText>,
}

impl FormErrors {
    /// An error of one field.
    pub(crate) fn new(field: &str, why: impl Into<String>) -> Self {
        let mut errors = Self::default();
        errors.add(field, why);
        errors
    }

    /// An error without a field.
    pub(crate) fn general(why: impl Into<String>) -> Self {
        Self {
            general: vec![why.into()],
            ..Self::default()
        }
    }

    pub(crate) fn add(&mut self, field: impl Into<String>, why: impl Into<String>) {
        self.fields.push(FieldText {
            field: field.into(),
            text: why.into(),
        });
    }

    pub(crate) fn add_general(&mut self, why: impl Into<String>) {
        self.general.push(why.into());
    }

    pub(crate) fn add_with_input(&mut self, field: &str, why: impl Into<String>, input: &str) {
        self.add(field, why);
        self.inputs.push(FieldText {
            field: field.to_owned(),
            text: input.to_owned(),
        });
    }

    /// Returns the value that was read from a field, or else adds the error to that field.
    pub(crate) fn check<T>(&mut self, field: &str, read: Result<T, impl ToString>) -> Option<T> {
        match read {
            Ok(value) => Some(value),
            Err(why) => {
                self.add(field, why.to_string());
                None
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.fields.is_empty() && self.general.is_empty()
    }

    /// Error of a field.
    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        find(&self.fields, name)
    }

    /// Invalid text of a field.
    pub(crate) fn invalid_input(&self, name: &str) -> Option<&str> {
        find(&self.inputs, name)
    }

    /// Whether a field or a nested one has an error.
    pub(crate) fn affects(&self, name: &str) -> bool {
        let is_inside = |field: &str| field.strip_prefix(name).is_some_and(|rest| rest.starts_with('.'));
        self.fields
            .iter()
            .any(|error| error.field == name || is_inside(&error.field))
    }

    /// Moves errors to the controls of a form. `controls` contains API field names with control names. Errors of nested fields go to their
    /// parent's control, others to the whole form.
    pub(crate) fn at_controls<T: AsRef<str>>(&self, controls: &[(T, T)]) -> Self {
        let mut moved = Self {
            fields: Vec::new(),
            ..self.clone()
        };
        for FieldText { field, text: why } in &self.fields {
            match nearest_control(field, controls) {
                Some((control, "")) => moved.append(control, why),
                Some((control, nested)) => moved.append(control, &format!("`{nested}` {why}")),
                None => moved.general.push(sentence(&words::field(field), why)),
            }
        }
        moved
    }

    /// Adds an error to a field that can have one already.
    fn append(&mut self, field: &str, why: &str) {
        match self.fields.iter_mut().find(|error| error.field == field) {
            Some(error) => {
                error.text.push_str("; ");
                error.text.push_str(why);
            }
            None => self.add(field, why),
        }
    }

    /// Summary at the top, with links to the fields.
    pub(crate) fn summary(&self) -> Markup {
        if self.is_empty() {
            return html! {};
        }
        html! {
            div.summary role="alert" tabindex="-1" data-focus {
                h2 { "There is a problem" }
                ul {
                    @for FieldText { field, text: why } in &self.fields {
                        li { a href={ "#" (id_of(field)) } { (with_code(&sentence(&words::field(field), why))) } }
                    }
                    @for why in &self.general { li { (with_code(why)) } }
                }
            }
        }
    }
}

/// Form fields have the same names as API fields.
impl From<&AdminError> for FormErrors {
    fn from(error: &AdminError) -> Self {
        match error {
            AdminError::Invalid(violations) => {
                let mut errors = Self::default();
                for violation in violations {
                    errors.add(&violation.field, &violation.why);
                }
                errors
            }
            AdminError::Unavailable { why, unknown: true, .. } => Self::general(format!(
                "The change may have been saved: {why}. Check the current state before you try again."
            )),
            AdminError::Unavailable { why, .. } => Self::general(format!("Not saved: {why}. Try again.")),
            other => Self::general(format!("Not saved: {other}.")),
        }
    }
}

fn find<'a>(texts: &'a [FieldText], name: &str) -> Option<&'a str> {
    let found = texts.iter().find(|entry| entry.field == name);
    found.map(|entry| entry.text.as_str())
}

/// The control of an API field or of its nearest parent, with the remaining path.
fn nearest_control<'a, T: AsRef<str>>(field: &'a str, controls: &'a [(T, T)]) -> Option<(&'a str, &'a str)> {
    let mut end = field.len();
    loop {
        let (name, nested) = field.split_at(end);
        let found = controls
            .iter()
            .find(|(path, control)| [path.as_ref(), control.as_ref()].contains(&name));
        if let Some((_, control)) = found {
            return Some((control.as_ref(), nested.trim_start_matches('.')));
        }
        end = name.rfind(['.', '['])?;
    }
}

/// Most errors continue the label of their field: `Server is required`.
pub(crate) fn sentence(label: &str, why: &str) -> String {
    let why = words::with_labels(why);
    if why.starts_with(char::is_uppercase) {
        why
    } else {
        format!("{label} {why}")
    }
}

/// Id of a field's control.
pub(crate) fn id_of(field: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    format!("f-{}", field.chars().map(plain).collect::<String>())
}

#[cfg(test)]
mod tests {
    use portcullis_server::admin::UnavailableReason;

    use super::{AdminError, FormErrors};

    #[test]
    fn an_error_is_shown_in_the_summary_and_at_its_field() {
        let errors = FormErrors::from(&AdminError::invalid("settings.pool_size", "must be a whole number"));
        assert_eq!(errors.field("settings.pool_size"), Some("must be a whole number"));
        let summary = errors.summary().into_string();
        assert!(
            summary.contains("<a href=\"#f-settings-pool-size\">Pool size must be a whole number</a>"),
            "{summary}"
        );
    }

    #[test]
    fn errors_of_nested_fields_move_to_the_nearest_control() {
        let mut errors = FormErrors::new("password.password_hash", "is no hash");
        errors.add("attributes.tenant", "is too long");
        errors.add("attributes.a.b", "is too long");
        errors.add("also_in[0]", "is unknown");
        let fields = [
            ("password", "password"),
            ("password.password_hash", "password_hash"),
            ("attributes", "attributes"),
        ];
        let moved = errors.at_controls(&fields);
        assert_eq!(moved.field("password_hash"), Some("is no hash"));
        assert_eq!(moved.field("password"), None);
        assert_eq!(
            moved.field("attributes"),
            Some("`tenant` is too long; `a.b` is too long")
        );
        let summary = moved.summary().into_string();
        assert!(summary.contains("<li>Also in[0] is unknown</li>"), "{summary}");
        assert_eq!(summary.matches("<a href").count(), 2, "{summary}");
    }

    #[test]
    fn an_unknown_outcome_is_not_reported_as_a_failure() {
        let summary = |unknown| {
            let error = AdminError::Unavailable {
                reason: UnavailableReason::NoQuorum,
                why: "no quorum".into(),
                retry_after: std::time::Duration::from_secs(1),
                unknown,
            };
            FormErrors::from(&error).summary().into_string()
        };
        assert!(summary(false).contains("Not saved: no quorum. Try again."));
        let unknown = summary(true);
        assert!(
            !unknown.contains("Not saved") && unknown.contains("before you try again"),
            "{unknown}"
        );
    }

    #[test]
    fn a_form_without_errors_has_no_summary() {
        assert_eq!(FormErrors::default().summary().into_string(), "");
    }
}
