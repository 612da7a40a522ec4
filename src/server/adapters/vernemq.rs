//! VerneMQ: its webhooks for logins, messages and subscriptions.

use axum::extract::Request;
use axum::response::Response;
use portcullis_model::auth::{Action, Credentials};
use serde_json::{Value, json};

use super::call::{AdapterCall, CallError, CallResult, FARTHEST_EXPIRY, HttpResult};
use super::messages::{RequestFields, fixed_json, header, json_response};
use crate::permissions::ExpiryCheck;

/// The code in SUBACK for a refused subscription.
const FAILURE_IN_MQTT_3: u8 = 0x80;
const ALLOWED: &str = r#"{"result":"ok"}"#;

pub(super) async fn serve(mut call: AdapterCall<'_>, request: Request) -> HttpResult {
    let result = decide(&mut call, request).await;
    let response = call.outcome(result)?;
    Ok(response.unwrap_or_else(|| fixed_json(r#"{"result":{"error":"not_allowed"}}"#)))
}

async fn decide(call: &mut AdapterCall<'_>, request: Request) -> CallResult<Response> {
    let hook = header(request.headers(), "vernemq-hook").into_owned();
    let fields = RequestFields::read(call, request).await?;
    let client = Credentials {
        listener: fields.text(&["mountpoint"])?.into(),
        peer_port: fields.parsed("peer_port")?.unwrap_or_default(),
        cert_pem: fields.certificate("client_cert")?,
        ..fields.client()?
    };
    call.past_login.session_scope = Some(client.listener.clone());
    call.checks.expiry = ExpiryCheck::SparesWill;
    match hook.trim_end_matches("_m5") {
        "auth_on_register" => return log_in(call, client).await,
        "auth_on_publish" => call.authorize(client, vec![fields.access(Action::Publish)?]).await?,
        "auth_on_subscribe" => return subscribe(call, client, fields, hook.ends_with("_m5")).await,
        _ => {
            return Err(CallError::malformed(
                "vernemq-hook",
                "is not a hook for logins or permissions",
            ));
        }
    }
    Ok(fixed_json(ALLOWED))
}

/// VerneMQ does not check deliveries, so it must close the connection when the login expires.
async fn log_in(call: &AdapterCall<'_>, client: Credentials) -> CallResult<Response> {
    let identity = call.log_in(client).await?;
    let now = call.login.clock.now();
    match identity.expire_at {
        Some(end) if end <= now.plus(FARTHEST_EXPIRY) => {
            let seconds = end.0.saturating_sub(now.0).div_ceil(1000).max(1);
            Ok(json_response(
                &json!({"result": "ok", "modifiers": {"max_connection_lifetime": seconds}}),
            ))
        }
        _ => Ok(fixed_json(ALLOWED)),
    }
}

/// Refuses single topics of MQTT 3 by replacing their QoS.
async fn subscribe(
    call: &AdapterCall<'_>,
    client: Credentials,
    mut fields: RequestFields,
    is_mqtt_5: bool,
) -> CallResult<Response> {
    let topics = serde_json::from_value::<Vec<_>>(fields.0.remove("topics").unwrap_or_default());
    let topics = topics.map_err(|_| CallError::malformed("topics", "must be a list of objects"))?;
    let topics: Vec<_> = topics.into_iter().map(RequestFields).collect();
    let accesses = topics
        .iter()
        .map(|topic| topic.access(Action::Subscribe))
        .collect::<CallResult<_>>()?;
    let allowed = call.authorize_each(client, accesses).await?;
    if !allowed.contains(&false) {
        return Ok(fixed_json(ALLOWED));
    }
    // VerneMQ before 2.2 takes a reason code of MQTT 5 for a QoS, and makes the subscription.
    if is_mqtt_5 {
        return Err(CallError::Denied);
    }
    let topics = topics
        .into_iter()
        .zip(allowed)
        .map(|(RequestFields(topic), is_allowed)| {
            let mut topic = topic.into_map();
            if !is_allowed {
                topic.insert("qos".to_owned(), FAILURE_IN_MQTT_3.into());
            }
            topic
        });
    Ok(json_response(
        &json!({"result": "ok", "topics": topics.collect::<Value>()}),
    ))
}
