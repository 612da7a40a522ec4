//! Mosquitto: the requests of our plugin in `deploy/mosquitto`.

use std::time::Duration;

use axum::extract::Request;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::call::{AdapterCall, CallError, CallResult, HttpResult};
use super::messages::{RequestFields, json_response, not_found};
use crate::auth::{Action, Credentials, LoginOutcome};
use crate::login::BrokerChecks;

pub(super) async fn serve(mut call: AdapterCall<'_>, endpoint: &str, request: Request) -> HttpResult {
    let result = match endpoint {
        "login" => log_in(&mut call, request).await,
        "authorize" => authorize(&mut call, request).await,
        _ => return Ok(not_found()),
    };
    Ok(json_response(
        &call.outcome(result)?.unwrap_or_else(|| json!({"result": "deny"})),
    ))
}

async fn log_in(call: &mut AdapterCall<'_>, request: Request) -> CallResult<Value> {
    let fields = RequestFields::read(request).await?;
    // The plugin avoids a node that does not respond in time. One slow login must not cause that.
    if let Some(millis) = fields.parsed("timeout_ms")? {
        call.timeout = call.timeout.min(Duration::from_millis(millis));
    }
    let credentials = Credentials {
        auth_method: fields.text(&["auth_method"])?.into(),
        auth_data: fields.base64("auth_data")?,
        exchange: fields.base64("exchange")?,
        ..client(&fields)?
    };
    match call.exchange(credentials).await? {
        LoginOutcome::Allow(identity) => {
            let fields = [
                ("result", json!("allow")),
                ("auth_data", json!(STANDARD.encode(&identity.auth_data))),
                ("username", json!(identity.scram_username())),
            ];
            // A duration, because the broker's clock can differ.
            let time_left = identity
                .expire_at
                .map(|end| end.0.saturating_sub(call.login.clock.now().0));
            let expiry = time_left.map(|millis| ("expires_in_ms", json!(millis)));
            Ok(fields.into_iter().chain(expiry).collect())
        }
        LoginOutcome::Continue(challenge) => Ok(json!({
            "result": "continue",
            "auth_data": STANDARD.encode(challenge.auth_data),
            "exchange": STANDARD.encode(challenge.exchange),
        })),
        LoginOutcome::Deny(_) => Err(CallError::Denied),
    }
}

async fn authorize(call: &mut AdapterCall<'_>, request: Request) -> CallResult<Value> {
    let fields = RequestFields::read(request).await?;
    let action = match fields.text(&["action"])? {
        "publish" => Action::Publish,
        "subscribe" => Action::Subscribe,
        "receive" => Action::Receive,
        _ => return Err(CallError::malformed("action", "must be publish, subscribe or receive")),
    };
    call.checks = BrokerChecks {
        filters_deliveries: fields.parsed("filters_deliveries")?.unwrap_or_default(),
        is_offline: fields.parsed("is_offline")?.unwrap_or_default(),
    };
    call.authorize(client(&fields)?, vec![fields.access(action)?]).await?;
    Ok(json!({"result": "allow"}))
}

fn client(fields: &RequestFields) -> CallResult<Credentials> {
    Ok(Credentials {
        listener: fields.text(&["listener"])?.into(),
        ..fields.client()?
    })
}
