//! Builds and reads the URLs of pages.

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{FromRequestParts, Path, Query};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use portcullis_model::auth::{AuthenticatorKey, GLOBAL_CHAIN, NAMESPACE_ATTRIBUTE, UserOwner, namespace_error};
use serde::Deserialize;

use crate::app_state::AppState;

/// Characters that are not percent-encoded.
const UNRESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b':');

/// The chain and the namespace in the query of a page.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct ChainQuery {
    #[serde(default)]
    pub(crate) chain: String,
    #[serde(default)]
    pub(crate) namespace: String,
}

impl ChainQuery {
    pub(crate) fn name(&self) -> &str {
        if self.chain.is_empty() {
            GLOBAL_CHAIN
        } else {
            &self.chain
        }
    }
}

/// Stands in a path for a name that is in the query instead.
const NAME_IN_QUERY: &str = "_";
/// Browsers remove these segments, also if they are percent-encoded.
const DOT_SEGMENTS: [&str; 2] = [".", ".."];

/// A kind of object whose name is a segment of its path.
struct NameSegment {
    /// The parameter in the route.
    parameter: &'static str,
    /// The query parameter for a name that cannot be a segment.
    query: &'static str,
    /// Segments that lead to other pages.
    reserved: &'static [&'static str],
}

const AUTHENTICATOR: NameSegment = NameSegment {
    parameter: "id",
    query: "authenticator_id",
    reserved: &["new", "order"],
};
const USER: NameSegment = NameSegment {
    parameter: "user",
    query: "user_id",
    reserved: &["new", "restore", "import", "imports"],
};
const API_KEY: NameSegment = NameSegment {
    parameter: "id",
    query: "key_id",
    reserved: &[],
};

impl NameSegment {
    /// Whether the name would lead to another page if it were a segment.
    fn needs_query(&self, name: &str) -> bool {
        DOT_SEGMENTS.contains(&name) || self.reserved.contains(&name)
    }

    fn segment(&self, name: &str) -> String {
        if self.needs_query(name) {
            NAME_IN_QUERY.to_owned()
        } else {
            encode(name)
        }
    }

    /// Adds the name to the query of `url`, if its path cannot hold the name.
    fn complete(&self, url: String, name: &str) -> String {
        if self.needs_query(name) {
            with(&url, &[(self.query, name)])
        } else {
            url
        }
    }

    async fn read(&self, parts: &mut Parts) -> Result<String, Response> {
        let path = Path::<HashMap<String, String>>::from_request_parts(parts, &()).await;
        let Path(mut parameters) = path.map_err(IntoResponse::into_response)?;
        let segment = parameters.remove(self.parameter).unwrap_or_default();
        if segment != NAME_IN_QUERY {
            return Ok(segment);
        }

        let mut query = form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes());
        let in_query = query.find(|(name, _)| name == self.query);
        Ok(in_query.map_or(segment, |(_, value)| value.into_owned()))
    }
}

/// The authenticator that `{id}` in the path and `chain` in the query name.
pub(crate) struct AuthenticatorInUrl(pub AuthenticatorKey);

impl FromRequestParts<Arc<AppState>> for AuthenticatorInUrl {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<AppState>) -> Result<Self, Response> {
        let query = Query::<ChainQuery>::from_request_parts(parts, app).await;
        Ok(Self(AuthenticatorKey {
            chain: query.map_err(IntoResponse::into_response)?.name().to_owned(),
            id: AUTHENTICATOR.read(parts).await?,
        }))
    }
}

/// The owner of users: the authenticator of the URL, with `namespace` from the query.
pub(crate) struct OwnerInUrl(pub UserOwner);

impl FromRequestParts<Arc<AppState>> for OwnerInUrl {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<AppState>) -> Result<Self, Response> {
        let query = Query::<ChainQuery>::from_request_parts(parts, app)
            .await
            .map_err(IntoResponse::into_response)?;
        let AuthenticatorInUrl(authenticator) = AuthenticatorInUrl::from_request_parts(parts, app).await?;
        Ok(Self(UserOwner::new(&authenticator, &query.namespace)))
    }
}

/// The authenticator of an export. `namespace` is ignored, because the file holds the users of all namespaces.
pub(crate) struct DatabaseInUrl(pub UserOwner);

impl FromRequestParts<Arc<AppState>> for DatabaseInUrl {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<AppState>) -> Result<Self, Response> {
        let AuthenticatorInUrl(authenticator) = AuthenticatorInUrl::from_request_parts(parts, app).await?;
        Ok(Self(authenticator.into()))
    }
}

/// The name of the user that `{user}` in the path stands for.
pub(crate) struct UserInUrl(pub(crate) String);

impl FromRequestParts<Arc<AppState>> for UserInUrl {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, _: &Arc<AppState>) -> Result<Self, Response> {
        USER.read(parts).await.map(Self)
    }
}

/// The id of the API key that `{id}` in the path stands for.
pub(crate) struct ApiKeyInUrl(pub(crate) String);

impl FromRequestParts<Arc<AppState>> for ApiKeyInUrl {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, _: &Arc<AppState>) -> Result<Self, Response> {
        API_KEY.read(parts).await.map(Self)
    }
}

/// Whether a browser stays on this site when it opens `url`. Browsers read a backslash as a slash, and skip tabs and
/// line breaks, so both can hide the `//` before another host.
pub(crate) fn is_local(url: &str) -> bool {
    url.starts_with('/') && !url.starts_with("//") && !url.contains('\\') && !url.contains(char::is_control)
}

/// Percent-encodes a path segment or a query value.
pub(crate) fn encode(text: &str) -> String {
    utf8_percent_encode(text, UNRESERVED).to_string()
}

pub(crate) fn chain(name: &str) -> String {
    with_chain("/authenticators", name)
}

pub(crate) fn permissions(chain: &str) -> String {
    with_chain("/permissions", chain)
}

/// A page for new authenticators; `step` is empty or starts with a slash.
pub(crate) fn new_authenticator(chain: &str, step: &str) -> String {
    with_chain(&format!("/authenticators/new{step}"), chain)
}

/// The choice of a type of rule source.
pub(crate) fn new_source(chain: &str) -> String {
    new_authenticator(chain, "/rules")
}

/// JWT has no backend, and a path segment cannot be empty.
pub(crate) const NO_BACKEND: &str = "none";

pub(crate) fn new_of_type(chain: &str, mechanism: &str, backend: &str) -> String {
    let backend = if backend.is_empty() { NO_BACKEND } else { backend };
    new_authenticator(chain, &format!("/{mechanism}/{backend}"))
}

/// A page of an authenticator; `page` is empty or starts with a slash.
pub(crate) fn authenticator(key: &AuthenticatorKey, page: &str) -> String {
    of_owner(&key.clone().into(), page)
}

/// A page about users, which stays in their namespace; `page` is empty or starts with a slash.
pub(crate) fn of_owner(owner: &UserOwner, page: &str) -> String {
    let id = owner.authenticator_id();
    let path = format!("/authenticators/{}{page}", AUTHENTICATOR.segment(id));
    let url = AUTHENTICATOR.complete(with_chain(&path, owner.chain()), id);
    with(&url, &[("namespace", owner.namespace())])
}

/// A page of a user; `page` is empty or starts with a slash.
pub(crate) fn user(owner: &UserOwner, user_id: &str, page: &str) -> String {
    let url = of_owner(owner, &format!("/users/{}{page}", USER.segment(user_id)));
    USER.complete(url, user_id)
}

/// A page of an account; `page` is empty or starts with a slash.
pub(crate) fn account(name: &str, page: &str) -> String {
    format!("/operators/accounts/{}{page}", encode(name))
}

/// A page of an API key; `page` is empty or starts with a slash.
pub(crate) fn api_key(id: &str, page: &str) -> String {
    let path = format!("/operators/keys/{}{page}", API_KEY.segment(id));
    API_KEY.complete(path, id)
}

pub(crate) fn groups(chain: &str, namespace: &str) -> String {
    with(&with_chain("/groups", chain), &[("namespace", namespace)])
}

/// The page *Try a login* with these fields filled in. The form takes the namespace as an attribute of the client.
pub(crate) fn try_login(chain: &str, namespace: &str, fields: &[(&str, &str)]) -> String {
    let url = with(&with_chain("/try", chain), fields);
    // A denied client can have sent any text as its namespace.
    if namespace.is_empty() || namespace_error(namespace).is_some() {
        return url;
    }
    with(
        &url,
        &[("client_attrs", &format!("{NAMESPACE_ATTRIBUTE}: {namespace}"))],
    )
}

pub(crate) fn denial(id: &str) -> String {
    format!("/denials/{id}")
}

/// Adds the query parameters that are not empty.
pub(crate) fn with(url: &str, query: &[(&str, &str)]) -> String {
    let mut url = url.to_owned();
    for (name, value) in query.iter().filter(|(_, value)| !value.is_empty()) {
        url.push(if url.contains('?') { '&' } else { '?' });
        url.push_str(&format!("{name}={}", encode(value)));
    }
    url
}

pub(crate) fn with_chain(url: &str, chain: &str) -> String {
    let chain = if chain == GLOBAL_CHAIN { "" } else { chain };
    with(url, &[("chain", chain)])
}

#[cfg(test)]
mod tests {
    use super::{AUTHENTICATOR, AuthenticatorKey, USER, authenticator, user, with};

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
    fn a_name_that_would_lead_to_another_page_is_in_the_query() {
        let url = user(&key("shop", "new").into(), "..", "/delete");
        assert_eq!(
            url,
            "/authenticators/_/users/_/delete?chain=shop&authenticator_id=new&user_id=.."
        );
        for (start, kind) in [
            ("\"/authenticators/", AUTHENTICATOR),
            ("\"/authenticators/{id}/users/", USER),
        ] {
            let routes = include_str!("routes.rs").split(start).skip(1);
            for segment in routes.filter_map(|rest| rest.split(['/', '"']).next()) {
                assert!(
                    segment.starts_with('{') || kind.reserved.contains(&segment),
                    "`{segment}` is not reserved"
                );
            }
        }
    }

    #[test]
    fn names_are_percent_encoded() {
        let url = user(&key("global", "db").into(), "a/b?c=d&é", "");
        assert_eq!(url, "/authenticators/db/users/a%2Fb%3Fc%3Dd%26%C3%A9");
        assert_eq!(with("/a?b=c", &[("q", "x y"), ("none", "")]), "/a?b=c&q=x%20y");
    }
}
