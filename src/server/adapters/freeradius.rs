//! FreeRADIUS: its module `rlm_rest`, with JSON bodies.

use axum::extract::Request;
use axum::response::IntoResponse as _;
use http::StatusCode;
use portcullis_model::auth::{Credentials, Timestamp};
use serde::Serialize;
use serde_json::Value;

use super::call::{AdapterCall, CallResult, GuessDenial, HttpResult};
use super::messages::{RequestFields, json_response, password};

#[derive(Serialize)]
struct ReplyAttributes {
    #[serde(rename = "control:Auth-Type", skip_serializing_if = "Option::is_none")]
    auth_type: Option<&'static str>,
    #[serde(rename = "reply:Session-Timeout", skip_serializing_if = "Option::is_none")]
    session_seconds: Option<u64>,
}

/// Both endpoints check the password. `authorize` also tells FreeRADIUS to accept the request without a further check.
pub(super) async fn serve(call: &AdapterCall<'_>, endpoint: &str, request: Request) -> HttpResult {
    if !matches!(endpoint, "authorize" | "authenticate") {
        return Ok(call.refuse_path());
    }
    let result = match credentials(call, request).await {
        // Another module must handle the request, such as EAP.
        Ok(client) if client.password.is_none() && endpoint == "authorize" => {
            return Ok(StatusCode::NOT_FOUND.into_response());
        }
        Ok(client) => call.log_in(client).await,
        Err(error) => Err(error),
    };
    // `rlm_rest` returns `userlock` for this status.
    if GuessDenial::of(&result).is_some() {
        return Ok(StatusCode::FORBIDDEN.into_response());
    }
    let Some(identity) = call.outcome(result)? else {
        return Ok(StatusCode::UNAUTHORIZED.into_response());
    };
    let accepts = endpoint == "authorize";
    if !accepts && identity.expire_at.is_none() {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let seconds_until = |end: Timestamp| end.0.saturating_sub(call.login.clock.now().0) / 1000;
    Ok(json_response(&ReplyAttributes {
        auth_type: accepts.then_some("Accept"),
        session_seconds: identity
            .expire_at
            .map(|end| seconds_until(end).clamp(1, u32::MAX.into())),
    }))
}

async fn credentials(call: &AdapterCall<'_>, request: Request) -> CallResult<Credentials> {
    let mut fields = RequestFields::read(call, request).await?;
    // Each attribute is `{"type": …, "value": […]}`.
    for attribute in fields.0.values_mut() {
        if let Some(value) = attribute.pointer_mut("/value/0") {
            *attribute = match value.as_str().and_then(from_escaped_bytes) {
                Some(text) => Value::from(text),
                None => value.take(),
            };
        }
    }
    Ok(Credentials {
        username: fields.text(&["User-Name"])?.into(),
        password: password(fields.text(&["User-Password"])?),
        client_id: fields.text(&["Calling-Station-Id"])?.into(),
        peer_host: fields.text(&["NAS-IP-Address", "NAS-IPv6-Address"])?.into(),
        is_beyond_rules: true,
        is_behind_gateway: true,
        ..Credentials::default()
    })
}

/// FreeRADIUS 3 writes each byte of UTF-8 as a character of its own: `ö` arrives as `\u00C3\u00B6`.
fn from_escaped_bytes(text: &str) -> Option<String> {
    let bytes: Result<_, _> = text.chars().map(u8::try_from).collect();
    String::from_utf8(bytes.ok()?).ok()
}
