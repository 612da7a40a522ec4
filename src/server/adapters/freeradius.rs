//! FreeRADIUS: its module `rlm_rest`, with JSON bodies.

use axum::extract::Request;
use axum::response::IntoResponse as _;
use http::StatusCode;
use portcullis_model::auth::Credentials;
use serde_json::{Value, json};

use super::call::{AdapterCall, CallResult, GuessDenial, HttpResult};
use super::messages::{RequestFields, json_response, password};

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
    let mut attributes = Vec::new();
    if endpoint == "authorize" {
        attributes.push(("control:Auth-Type", json!("Accept")));
    }
    if let Some(end) = identity.expire_at {
        let seconds = end.0.saturating_sub(call.login.clock.now().0) / 1000;
        attributes.push(("reply:Session-Timeout", json!(seconds.clamp(1, u32::MAX.into()))));
    }
    Ok(if attributes.is_empty() {
        StatusCode::NO_CONTENT.into_response()
    } else {
        json_response(&Value::from_iter(attributes))
    })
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
