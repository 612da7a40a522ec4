//! The data of a submitted form.

use std::collections::BTreeMap;

use axum::body::Bytes;
use axum::extract::{FromRequest, Request};

use crate::dashboard::page_error::PageError;
use crate::dashboard::ui::FormErrors;

/// Names and values of all controls. Not `Debug`, because they may be secret.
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

/// Parses lines with `name: value`. Empty lines are skipped.
pub(super) fn named_lines(text: &str) -> impl Iterator<Item = Result<(&str, &str), String>> {
    let lines = text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty());
    lines.map(|(at, line)| {
        let pair = line.split_once(':').map(|(name, value)| (name.trim(), value.trim()));
        pair.ok_or_else(|| format!("line {} is not `name: value`", at + 1))
    })
}

/// Reads all lines of a field.
pub(crate) fn read_named_lines(text: &str, field: &str, errors: &mut FormErrors) -> BTreeMap<String, String> {
    let mut texts = BTreeMap::new();
    for pair in named_lines(text) {
        match pair {
            Ok((name, value)) => {
                texts.insert(name.to_owned(), value.to_owned());
            }
            Err(why) => errors.add(field, why),
        }
    }
    texts
}

#[cfg(test)]
mod tests {
    use super::{FormErrors, read_named_lines};

    #[test]
    fn lines_without_a_name_are_errors() {
        let mut errors = FormErrors::default();
        let texts = read_named_lines("a: 1\n\n b :2: 3 \nc\n", "attributes", &mut errors);
        let texts: Vec<_> = texts.iter().map(|(name, text)| (&**name, &**text)).collect();
        assert_eq!(texts, [("a", "1"), ("b", "2: 3")]);
        assert_eq!(errors.field("attributes"), Some("line 4 is not `name: value`"));
    }
}
