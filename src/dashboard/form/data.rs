//! The data of a submitted form.

use std::collections::BTreeMap;

use axum::body::Bytes;
use axum::extract::{FromRequest, Request};

use super::objects::read_object;
use crate::ui::FormErrors;
use crate::web::page_error::PageError;

/// Names and values of all controls. The type is not `Debug`, because they may be secret.
#[derive(Clone, Default, serde::Deserialize)]
#[serde(transparent)]
pub(crate) struct FormData(Vec<(String, String)>);

impl FormData {
    pub(crate) fn new(pairs: &[(&str, &str)]) -> Self {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Self(pairs.iter().map(owned).collect())
    }

    /// The value of a control, or an empty text.
    pub(crate) fn text(&self, name: &str) -> &str {
        let found = self.0.iter().find(|(other, _)| other == name);
        found.map_or("", |(_, value)| value.as_str())
    }

    /// The value of a control, unless it is missing or empty.
    pub(crate) fn filled(&self, name: &str) -> Option<&str> {
        let text = self.text(name);
        if text.is_empty() { None } else { Some(text) }
    }

    /// The values of all controls with this name.
    pub(crate) fn all(&self, name: &str) -> Vec<String> {
        self.0
            .iter()
            .filter(|(other, _)| other == name)
            .map(|(_, value)| value.clone())
            .collect()
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(other, _)| other == name)
    }

    /// Whether the form has sent a control of this group.
    pub(super) fn has_within(&self, group: &str) -> bool {
        let is_within = |name: &str| name.strip_prefix(group).is_some_and(|rest| rest.starts_with('.'));
        self.0
            .iter()
            .any(|(name, _)| is_within(name) && !name.ends_with(".remove"))
    }

    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        self.text(name).parse().ok()
    }
}

impl<S: Send + Sync> FromRequest<S> for FormData {
    type Rejection = PageError;

    async fn from_request(request: Request, state: &S) -> Result<Self, PageError> {
        let body = Bytes::from_request(request, state)
            .await
            .map_err(|error| PageError::invalid_request(error.body_text()))?;
        Ok(Self(form_urlencoded::parse(&body).into_owned().collect()))
    }
}

/// Reads a field with names and texts: JSON, or lines with `name: value`.
pub(crate) fn read_named_lines(text: &str, field: &str, errors: &mut FormErrors) -> BTreeMap<String, String> {
    let texts = read_object(text)
        .and_then(|object| serde_json::from_value(object).map_err(|_| "must have only texts as values".to_owned()));
    errors.check(field, texts).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{FormErrors, read_named_lines};

    #[test]
    fn names_and_texts_are_lines_or_json() {
        let mut errors = FormErrors::default();
        for text in ["a: 1\n\n b : 2: 3 \n", r#"{"a": "1", "b": "2: 3"}"#] {
            let texts = read_named_lines(text, "attributes", &mut errors);
            let texts: Vec<_> = texts.iter().map(|(name, text)| (&**name, &**text)).collect();
            assert_eq!(texts, [("a", "1"), ("b", "2: 3")]);
        }
        read_named_lines(r#"{"a": 1}"#, "attributes", &mut errors);
        assert_eq!(errors.field("attributes"), Some("must have only texts as values"));
    }
}
