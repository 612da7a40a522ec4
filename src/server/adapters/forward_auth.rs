//! Forward authentication of nginx, Caddy and Traefik, and the HTTP service of Envoy.

use axum::response::IntoResponse as _;
use http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, StatusCode};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use portcullis_model::auth::Credentials;

use super::call::{AdapterCall, CallError, CallResult, GuessDenial, HttpResult};
use super::messages::{authorization, header};

pub(super) const USER_HEADER: &str = "remote-user";
pub(super) const CHALLENGE: &str = r#"Basic realm="Portcullis", charset="UTF-8""#;
/// Proxies drop spaces around a header, so `admin ` would become `admin`.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// Method, path and query can be the visitor's, so they decide nothing.
pub(super) async fn serve(call: &AdapterCall<'_>, headers: &HeaderMap) -> HttpResult {
    // The proxy has added the last address. The visitor can invent the others.
    let address = header(headers, "x-forwarded-for")
        .rsplit(',')
        .next()
        .unwrap_or_default();
    let visitor = Credentials {
        peer_host: address.trim().to_owned(),
        ..Credentials::default()
    };
    let result = log_in(call, header(headers, "authorization"), visitor).await;
    // nginx would turn status 429 into 500.
    let retry_after = GuessDenial::of(&result).map(|limit| [(RETRY_AFTER, limit.seconds())]);
    Ok(match call.outcome(result)? {
        // Envoy takes 204 for a denial.
        Some(user) => (StatusCode::OK, [(USER_HEADER, user)]).into_response(),
        None => (StatusCode::UNAUTHORIZED, retry_after, [(WWW_AUTHENTICATE, CHALLENGE)]).into_response(),
    })
}

/// Decides about a visitor with this `Authorization` header. Returns the value of [`USER_HEADER`].
pub(super) async fn log_in(call: &AdapterCall<'_>, header: &str, mut visitor: Credentials) -> CallResult<String> {
    let sent = match authorization(header) {
        Err(CallError::Malformed(why)) => {
            call.refuse(visitor, why);
            return Err(CallError::Denied);
        }
        read => read?,
    };
    visitor.username = sent.username;
    visitor.password = sent.password;
    visitor.is_bearer = sent.is_bearer;
    visitor.is_beyond_rules = true;
    let username = visitor.username.clone();
    // A token proves its subject, but not the user name beside it.
    let user = call.log_in(visitor).await?.subject.unwrap_or(username);
    Ok(utf8_percent_encode(&user, ESCAPED).to_string())
}
