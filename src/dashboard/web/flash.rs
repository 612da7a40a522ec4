//! Flash messages: a cookie carries a message with an optional undo form over a redirect.

use axum::http::header::LOCATION;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cookie::time::Duration;
use portcullis_server::words;
use serde::{Deserialize, Serialize};

use super::cookies;
use crate::urls;

pub(crate) const COOKIE: &str = "__Host-flash";
/// Browsers accept up to 4 KiB with name and attributes.
const MAX_COOKIE_BYTES: usize = 3000;
/// A text of this length always fits after encoding.
const MAX_TEXT_CHARS: usize = 360;
/// The cookie lives longer than any redirect takes.
const LIFETIME: Duration = Duration::seconds(30);

/// A message with an optional undo form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Flash {
    pub(crate) text: String,
    pub(crate) undo: Option<Undo>,
    pub(crate) is_warning: bool,
}

/// An undo form with hidden fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Undo {
    pub(crate) action: String,
    pub(crate) fields: Vec<(String, String)>,
}

impl Flash {
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            undo: None,
            is_warning: false,
        }
    }

    pub(crate) fn warning(text: impl Into<String>) -> Self {
        Self {
            is_warning: true,
            ..Self::new(text)
        }
    }

    pub(crate) fn with_undo(mut self, action: impl Into<String>, fields: &[(&str, &str)]) -> Self {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        self.undo = Some(Undo {
            action: action.into(),
            fields: fields.iter().map(owned).collect(),
        });
        self
    }

    /// Appends a sentence, and makes the whole message a warning.
    pub(crate) fn add_warning(&mut self, sentence: &str) {
        self.is_warning = true;
        self.text.push(' ');
        self.text.push_str(sentence);
    }

    /// Appends the warnings of the server that the message does not have yet.
    pub(crate) fn with_warnings(mut self, warnings: &[String]) -> Self {
        for warning in warnings {
            let sentence = plain_warning(warning);
            if !self.text.contains(&sentence) {
                self.add_warning(&sentence);
            }
        }
        self
    }

    /// Reads the cookie. An undo form that leads to another site is dropped.
    pub(crate) fn decode(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let mut flash: Self = serde_json::from_slice(&bytes).ok()?;
        flash.undo = flash.undo.filter(|undo| urls::is_local(&undo.action));
        Some(flash)
    }

    /// Encodes the cookie. If it is too long, drops the undo form, then shortens the text.
    fn encode(&self) -> Option<String> {
        if let Some(encoded) = self.encode_whole() {
            return Some(encoded);
        }

        let mut shorter = Self {
            text: self.text.clone(),
            undo: None,
            is_warning: self.is_warning,
        };
        if let Some(encoded) = shorter.encode_whole() {
            return Some(encoded);
        }

        shorter.text = self.text.chars().take(MAX_TEXT_CHARS).collect();
        shorter.text.push('…');
        shorter.encode_whole()
    }

    fn encode_whole(&self) -> Option<String> {
        let text = URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).ok()?);
        (text.len() <= MAX_COOKIE_BYTES).then_some(text)
    }

    /// Redirects to a page that shows the message.
    pub(crate) fn redirect(self, url: &str) -> Response {
        let mut headers = HeaderMap::new();
        if let Some(text) = self.encode() {
            cookies::set(&mut headers, cookies::host_only(COOKIE, text, Some(LIFETIME)));
        }
        (headers, redirect(url)).into_response()
    }
}

/// Gives a sentence of the server the titles of authenticators, and quotation marks in place of backticks.
pub(crate) fn plain_warning(sentence: &str) -> String {
    let mut text = String::new();
    for (at, part) in words::capitalized(sentence).split('`').enumerate() {
        if at % 2 == 0 {
            text += part;
        } else if part.contains(':') && words::authenticator(part) != part {
            text += words::authenticator(part);
        } else {
            text += &format!("“{part}”");
        }
    }
    text
}

/// Redirects to a page.
pub(crate) fn redirect(url: &str) -> Response {
    (StatusCode::SEE_OTHER, [(LOCATION, url.as_bytes())]).into_response()
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;

    use super::{Flash, URL_SAFE_NO_PAD, Undo};

    #[test]
    fn a_cookie_keeps_the_message_and_the_undo_form() {
        let flash = Flash::new("Moved “JWT” to 1 of 4.").with_undo("/authenticators/order", &[("order", "a b")]);
        assert_eq!(Flash::decode(&flash.encode().unwrap()), Some(flash));
        assert_eq!(Flash::decode("no base64!"), None);
    }

    #[test]
    fn an_undo_form_cannot_lead_to_another_site() {
        for action in [
            "https://evil.example/",
            "//evil.example/",
            "javascript:1",
            "/\\evil.example/",
            "/\t/evil.example/",
            "/\n/evil.example/",
        ] {
            let undo = Some(Undo {
                action: action.into(),
                fields: vec![],
            });
            let text = serde_json::to_vec(&Flash {
                undo,
                ..Flash::new("x")
            });
            let flash = Flash::decode(&URL_SAFE_NO_PAD.encode(text.unwrap())).unwrap();
            assert_eq!(flash.undo, None, "{action}");
        }
    }

    #[test]
    fn a_long_message_loses_its_undo_form_and_is_shortened() {
        let undo = [("order", &*"a ".repeat(3000))];
        let flash = Flash::new("Moved.").with_undo("/authenticators/order", &undo);
        assert_eq!(Flash::decode(&flash.encode().unwrap()), Some(Flash::new("Moved.")));
        for letter in ["x", "\u{1}", "𝕏"] {
            let flash = Flash::decode(&Flash::new(letter.repeat(9000)).encode().unwrap());
            let text = flash.unwrap().text;
            assert!(text.starts_with(letter) && text.ends_with('…'), "{text}");
        }
    }
}
