//! The document in which an OpenID provider names its keys and its endpoints (OpenID Connect Discovery 1.0).

use portcullis_model::text::{first_chars, printable};
use reqwest::Url;
use serde_json::{Map, Value};

use crate::http::client::parse_url;
use crate::lookups::json;

const DOCUMENT_PATH: &str = "/.well-known/openid-configuration";
const MAX_SHOWN_ISSUER_CHARS: usize = 200;

/// The URL of the document of an issuer.
pub(crate) fn document_url(issuer: &str) -> String {
    format!("{}{DOCUMENT_PATH}", issuer_in(issuer).trim_end_matches('/'))
}

/// The issuer in the URL of its document. Any other URL stays as it is.
pub(crate) fn issuer_in(url: &str) -> &str {
    url.strip_suffix(DOCUMENT_PATH).unwrap_or(url)
}

pub(crate) fn is_document_url(url: &str) -> bool {
    url.ends_with(DOCUMENT_PATH)
}

/// Some issuers end with a slash, and operators often add or omit one.
pub(crate) fn is_same_issuer(one: &str, other: &str) -> bool {
    one.trim_end_matches('/') == other.trim_end_matches('/')
}

pub(crate) struct DiscoveryDocument {
    /// The value of `iss` in the tokens of the provider.
    pub(crate) issuer: String,
    fields: Map<String, Value>,
    has_tls: bool,
}

impl DiscoveryDocument {
    /// Reads what has come from `source`. Returns `None` if it is no such document.
    pub(crate) fn parse(body: &[u8], source: &Url) -> Option<Self> {
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
        let fields = json::object(body).ok()?;
        if !fields.contains_key("jwks_uri") {
            return None;
        }
        Some(Self {
            issuer: fields.get("issuer")?.as_str()?.to_owned(),
            has_tls: source.scheme() == "https",
            fields,
        })
    }

    /// A provider must not speak for another issuer (section 4.3).
    pub(crate) fn require_issuer(&self, accepted: &[&str]) -> Result<(), String> {
        if accepted.iter().any(|issuer| is_same_issuer(issuer, &self.issuer)) {
            return Ok(());
        }
        let named = first_chars(&self.issuer, MAX_SHOWN_ISSUER_CHARS);
        Err(format!(
            "the provider calls itself `{}`: enter exactly that as the issuer",
            printable(&named)
        ))
    }

    pub(crate) fn field(&self, name: &str) -> &Value {
        self.fields.get(name).unwrap_or(&Value::Null)
    }

    /// Whether a field is a list with this word.
    pub(crate) fn lists(&self, name: &str, word: &str) -> bool {
        json::as_list(self.field(name)).iter().any(|item| item == word)
    }

    /// The URL in a field. A document that has come over TLS must not lead away from TLS.
    pub(crate) fn url(&self, field: &str) -> Result<Url, String> {
        let text = self.fields.get(field).and_then(Value::as_str);
        let text = text.ok_or_else(|| format!("the provider names no `{field}`"))?;
        let url = parse_url(text).map_err(|why| format!("the provider's `{field}` {why}"))?;
        if self.has_tls && url.scheme() != "https" {
            return Err(format!("the provider's `{field}` has no TLS"));
        }
        Ok(url)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_from_tls_cannot_lead_to_plain_text() {
        let body = br#"{"issuer": "https://idp/", "jwks_uri": "http://idp/keys", "token_endpoint": "javascript:1"}"#;
        let read = |source: &str| DiscoveryDocument::parse(body, &source.parse().unwrap()).unwrap();
        assert!(read("http://idp").url("jwks_uri").is_ok());
        assert!(read("https://idp").url("jwks_uri").unwrap_err().ends_with("has no TLS"));
        assert!(read("http://idp").url("token_endpoint").is_err());
    }
}
