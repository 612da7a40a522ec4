//! EMQX: its gRPC hooks (ExHook). Versions 2 and 3 agree in all fields that are declared here.

use axum::extract::Request;
use axum::response::Response;
use portcullis_model::auth::{Access, Action, Credentials};
use tonic::Status;

use super::call::{AdapterCall, CallError, CallResult};
use super::messages::{password, unary};

const HOOKS: [&str; 2] = ["client.authenticate", "client.authorize"];
/// Values of `ValuedResponse.type`.
const IGNORE: i32 = 1;
const STOP_AND_RETURN: i32 = 2;

pub(super) async fn serve(call: &AdapterCall<'_>, method: &str, request: Request) -> Response {
    let log_in = |sent: HookLogin| async move { respond(call, call.log_in(sent.client.into()).await.map(drop)) };
    let authorize = |sent: HookAccess| async move {
        let action = match sent.action {
            0 => Action::Publish,
            1 => Action::Subscribe,
            _ => return respond(call, Err(CallError::malformed("type", "must be PUBLISH or SUBSCRIBE"))),
        };
        respond(
            call,
            call.authorize(sent.client.into(), vec![Access::new(action, sent.topic)])
                .await,
        )
    };
    let list_hooks = |()| async {
        Ok(HookList {
            hooks: HOOKS.map(|name| HookSpec { name: name.into() }).into(),
        })
    };
    let ignore = |()| async {
        Ok(HookResult {
            kind: IGNORE,
            is_allowed: None,
        })
    };
    match method {
        "OnProviderLoaded" => unary(call, request, list_hooks).await,
        "OnClientAuthenticate" => unary(call, request, log_in).await,
        "OnClientAuthorize" => unary(call, request, authorize).await,
        "OnMessagePublish" => unary(call, request, ignore).await,
        _ => unary(call, request, |()| async { Ok(()) }).await,
    }
}

fn respond(call: &AdapterCall<'_>, result: CallResult) -> Result<HookResult, Status> {
    Ok(HookResult {
        kind: STOP_AND_RETURN,
        is_allowed: Some(call.outcome(result)?.is_some()),
    })
}

impl From<HookClient> for Credentials {
    fn from(client: HookClient) -> Self {
        Self {
            client_id: client.client_id,
            username: client.username,
            password: password(&client.password),
            peer_host: client.peer_host,
            peer_port: client.peer_port.try_into().unwrap_or_default(),
            cert_common_name: client.cn,
            cert_subject: client.dn,
            ..Self::default()
        }
    }
}

/// `ClientInfo`
#[derive(prost::Message)]
#[prost(skip_debug)]
struct HookClient {
    #[prost(string, tag = "2")]
    client_id: String,
    #[prost(string, tag = "3")]
    username: String,
    #[prost(string, tag = "4")]
    password: String,
    #[prost(string, tag = "5")]
    peer_host: String,
    #[prost(string, tag = "11")]
    cn: String,
    #[prost(string, tag = "12")]
    dn: String,
    #[prost(uint32, tag = "13")]
    peer_port: u32,
}

/// `ClientAuthenticateRequest`
#[derive(prost::Message)]
#[prost(skip_debug)]
struct HookLogin {
    #[prost(message, required, tag = "1")]
    client: HookClient,
}

/// `ClientAuthorizeRequest`
#[derive(prost::Message)]
#[prost(skip_debug)]
struct HookAccess {
    #[prost(message, required, tag = "1")]
    client: HookClient,
    #[prost(int32, tag = "2")]
    action: i32,
    #[prost(string, tag = "3")]
    topic: String,
}

/// `ValuedResponse`
#[derive(prost::Message)]
#[prost(skip_debug)]
struct HookResult {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(bool, optional, tag = "3")]
    is_allowed: Option<bool>,
}

/// `LoadedResponse`
#[derive(prost::Message)]
#[prost(skip_debug)]
struct HookList {
    #[prost(message, repeated, tag = "1")]
    hooks: Vec<HookSpec>,
}

#[derive(prost::Message)]
#[prost(skip_debug)]
struct HookSpec {
    #[prost(string, tag = "1")]
    name: String,
}
