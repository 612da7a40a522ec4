//! The HTTP and gRPC protocols of the plugin mosquitto-go-auth. amqtt speaks the first one too.

use std::time::Duration;

use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use portcullis_model::auth::{Access, Action, Credentials};
use serde_json::json;

use super::call::{AdapterCall, CallError, CallResult, GuessDenial, HttpResult, denial_text};
use super::messages::{RequestFields, fixed_json, json_response, password, unary};

/// The plugin sets no deadline for gRPC, and it blocks the broker's only thread.
const GRPC_TIMEOUT: Duration = Duration::from_secs(1);

/// The response fits the modes `status` and `json`. For the mode `text`, the path ends with `/text`.
pub(super) async fn serve(call: &AdapterCall<'_>, endpoint: &str, request: Request) -> HttpResult {
    let is_text = endpoint.ends_with("/text");
    let check = endpoint.strip_suffix("/text").unwrap_or(endpoint);
    if !matches!(check, "user" | "superuser" | "acl") {
        return Ok(call.refuse_path());
    }
    let result = decide(call, check, request).await;
    let limit = GuessDenial::of(&result);
    let is_allowed = call.outcome(result)?.is_some();
    if is_allowed && is_text {
        return Ok("ok".into_response());
    }
    if is_allowed {
        return Ok(fixed_json(r#"{"ok":true,"error":""}"#));
    }
    let body = if is_text {
        denial_text(limit).into_response()
    } else {
        json_response(&json!({"ok": false, "error": denial_text(limit)}))
    };
    Ok((StatusCode::FORBIDDEN, body).into_response())
}

async fn decide(call: &AdapterCall<'_>, check: &str, request: Request) -> CallResult {
    let fields = RequestFields::read(call, request).await?;
    let client = fields.client()?;
    match check {
        "user" => call.log_in(client).await.map(drop),
        "superuser" => call.require_superuser(client).await,
        _ => {
            let topic = fields.text(&["topic"])?;
            let access_code = fields.parsed("acc")?.unwrap_or_default();
            authorize(call, client, topic, access_code).await
        }
    }
}

/// The plugin's messages with a single field have the encoding of protobuf's wrapper types, for which prost uses `bool` and `String`.
pub(super) async fn serve_grpc(call: AdapterCall<'_>, method: &str, request: Request) -> Response {
    let call = &AdapterCall {
        timeout: call.timeout.min(GRPC_TIMEOUT),
        ..call
    };
    let client = |username, client_id| Credentials {
        username,
        client_id,
        ..Credentials::default()
    };
    let log_in = |sent: GoAuthLogin| async move {
        let client = Credentials {
            password: password(&sent.password),
            ..client(sent.username, sent.client_id)
        };
        Ok(call.outcome(call.log_in(client).await)?.is_some())
    };
    let is_superuser = |username| async move {
        Ok(call
            .outcome(call.require_superuser(client(username, String::new())).await)?
            .is_some())
    };
    let check = |sent: GoAuthAccess| async move {
        let result = authorize(call, client(sent.username, sent.client_id), &sent.topic, sent.acc).await;
        Ok(call.outcome(result)?.is_some())
    };
    match method {
        "GetUser" => unary(call, request, log_in).await,
        "GetSuperuser" => unary(call, request, is_superuser).await,
        "CheckAcl" => unary(call, request, check).await,
        "GetName" => unary(call, request, |()| async { Ok("Portcullis".to_owned()) }).await,
        "Halt" => unary(call, request, |()| async { Ok(()) }).await,
        _ => call.refuse_path(),
    }
}

async fn authorize(call: &AdapterCall<'_>, client: Credentials, topic: &str, acc: i32) -> CallResult {
    let actions: &[Action] = match acc {
        1 => &[Action::Receive],
        2 => &[Action::Publish],
        3 => &[Action::Receive, Action::Publish],
        4 => &[Action::Subscribe],
        // Every client may unsubscribe.
        8 => &[],
        _ => return Err(CallError::malformed("acc", "must be 1, 2, 3, 4 or 8")),
    };
    let accesses = actions.iter().map(|action| Access::new(*action, topic)).collect();
    call.authorize(client, accesses).await
}

/// `grpc.GetUserRequest`
#[derive(prost::Message)]
#[prost(skip_debug)]
struct GoAuthLogin {
    #[prost(string, tag = "1")]
    username: String,
    #[prost(string, tag = "2")]
    password: String,
    #[prost(string, tag = "3")]
    client_id: String,
}

/// `grpc.CheckAclRequest`
#[derive(prost::Message)]
#[prost(skip_debug)]
struct GoAuthAccess {
    #[prost(string, tag = "1")]
    username: String,
    #[prost(string, tag = "2")]
    topic: String,
    #[prost(string, tag = "3")]
    client_id: String,
    #[prost(int32, tag = "4")]
    acc: i32,
}
