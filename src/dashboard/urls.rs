//! Builds and reads the URLs of pages.

use std::sync::Arc;

use axum::extract::{FromRequestParts, Path, Query};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use super::app_state::AppState;
use crate::auth::{AuthenticatorKey, GLOBAL_CHAIN};

/// Characters that are not percent-encoded.
const UNRESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b':');

/// The chain in the query of a page.
#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct ChainQuery {
    #[serde(default)]
    pub(super) chain: String,
}

impl ChainQuery {
    pub(super) fn name(&self) -> &str {
        if self.chain.is_empty() {
            GLOBAL_CHAIN
        } else {
            &self.chain
        }
    }
}

#[derive(Deserialize)]
struct AuthenticatorPath {
    id: String,
}

/// From a path with `{id}` and the query parameter `chain`.
impl FromRequestParts<Arc<AppState>> for AuthenticatorKey {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<AppState>) -> Result<Self, Response> {
        let path = Path::<AuthenticatorPath>::from_request_parts(parts, app).await;
        let query = Query::<ChainQuery>::from_request_parts(parts, app).await;
        Ok(Self {
            id: path.map_err(IntoResponse::into_response)?.0.id,
            chain: query.map_err(IntoResponse::into_response)?.name().to_owned(),
        })
    }
}

/// Percent-encodes a path segment or a query value.
pub(super) fn encode(text: &str) -> String {
    utf8_percent_encode(text, UNRESERVED).to_string()
}

pub(super) fn chain(name: &str) -> String {
    with_chain("/authenticators", name)
}

pub(super) fn permissions(chain: &str) -> String {
    with_chain("/permissions", chain)
}

/// A page for new authenticators; `step` is empty or starts with a slash.
pub(super) fn new_authenticator(chain: &str, step: &str) -> String {
    with_chain(&format!("/authenticators/new{step}"), chain)
}

/// JWT has no backend, and a path segment cannot be empty.
pub(super) const NO_BACKEND: &str = "none";

pub(super) fn new_of_type(chain: &str, mechanism: &str, backend: &str) -> String {
    new_authenticator(
        chain,
        &format!("/{mechanism}/{}", if backend.is_empty() { NO_BACKEND } else { backend }),
    )
}

/// A page of an authenticator; `page` is empty or starts with a slash.
pub(super) fn authenticator(key: &AuthenticatorKey, page: &str) -> String {
    with_chain(&format!("/authenticators/{}{page}", encode(&key.id)), &key.chain)
}

/// A page of a user; `page` is empty or starts with a slash.
pub(super) fn user(owner: &AuthenticatorKey, user_id: &str, page: &str) -> String {
    authenticator(owner, &format!("/users/{}{page}", encode(user_id)))
}

/// A page of an account; `page` is empty or starts with a slash.
pub(super) fn account(name: &str, page: &str) -> String {
    format!("/operators/accounts/{}{page}", encode(name))
}

/// The page for deleting an API key.
pub(super) fn api_key(id: &str) -> String {
    format!("/operators/keys/{}/delete", encode(id))
}

/// Adds the query parameters that are not empty.
pub(super) fn with(url: &str, query: &[(&str, &str)]) -> String {
    let mut url = url.to_owned();
    for (name, value) in query.iter().filter(|(_, value)| !value.is_empty()) {
        url.push(if url.contains('?') { '&' } else { '?' });
        url.push_str(&format!("{name}={}", encode(value)));
    }
    url
}

pub(super) fn with_chain(url: &str, chain: &str) -> String {
    let chain = if chain == GLOBAL_CHAIN { "" } else { chain };
    with(url, &[("chain", chain)])
}

#[cfg(test)]
mod tests {
    use super::{AuthenticatorKey, authenticator, user, with};

    fn key(chain: &str, id: &str) -> AuthenticatorKey {
        AuthenticatorKey {
            chain: chain.into(),
            id: id.into(),
        }
    }

    #[test]
    fn urls_omit_the_global_chain() {
        let url = authenticator(&key("global", "password_based:mysql"), "/settings");
        assert_eq!(url, "/authenticators/password_based:mysql/settings");
        let url = authenticator(&key("tcp:a b", "jwt"), "");
        assert_eq!(url, "/authenticators/jwt?chain=tcp:a%20b");
    }

    #[test]
    fn names_are_percent_encoded() {
        let url = user(&key("global", "db"), "a/b?c=d&é", "");
        assert_eq!(url, "/authenticators/db/users/a%2Fb%3Fc%3Dd%26%C3%A9");
        assert_eq!(with("/a?b=c", &[("q", "x y"), ("none", "")]), "/a?b=c&q=x%20y");
    }
}
