//! Envoy: its filter `ext_authz` (v3) over gRPC. The messages declare only the fields that are used.

use std::collections::BTreeMap;

use axum::extract::Request;
use axum::response::Response;
use portcullis_model::auth::Credentials;
use tonic::{Code, Status};

use super::call::{AdapterCall, GuessDenial};
use super::forward_auth::{CHALLENGE, KnownVisitor, USER_HEADER, log_in};
use super::messages::unary;
use super::visitor_groups::{DemandedGroups, GROUPS_HEADER, TENANT_HEADER};

/// A value of `HeaderValueOption.append_action`.
const OVERWRITE_OR_ADD: i32 = 2;

pub(super) async fn serve(call: &AdapterCall<'_>, method: &str, request: Request) -> Response {
    match method {
        "Check" => unary(call, request, |sent: CheckRequest| check(call, sent.attributes)).await,
        _ => call.refuse_path(),
    }
}

async fn check(call: &AdapterCall<'_>, mut sent: AttributeContext) -> Result<CheckResponse, Status> {
    let source = sent.source.address.socket;
    let http = &mut sent.request.http;
    let visitor = Credentials {
        listener: sent.extensions.remove("listener").unwrap_or_default(),
        peer_host: source.address,
        // Envoy takes the certificate from the TLS connection, with `include_peer_certificate`.
        cert_pem: percent_encoding::percent_decode_str(&sent.source.certificate).collect(),
        peer_port: source.port.try_into().unwrap_or_default(),
        ..Credentials::default()
    };
    // Envoy sends a list instead of the map if `encode_raw_headers` is set.
    let raw = http
        .header_list
        .headers
        .iter()
        .find(|header| header.key == "authorization");
    let raw = raw.map(|header| header.raw_value.clone());
    let authorization = http.headers.remove("authorization").or(raw).unwrap_or_default();
    let authorization = String::from_utf8_lossy(&authorization);
    let demanded = sent.extensions.get("group").map(|names| DemandedGroups::parse(names));
    let result = log_in(call, &authorization, visitor, demanded).await;
    if let Some(limit) = GuessDenial::of(&result) {
        let headers = vec![set_header("retry-after", &limit.seconds())];
        return Ok(denial(Code::ResourceExhausted, 429, headers));
    }
    Ok(match call.outcome(result)? {
        Some(KnownVisitor::Admitted { user, groups, tenant }) => CheckResponse {
            allowed: Some(OkHttpResponse {
                headers: vec![
                    set_header(USER_HEADER, &user),
                    set_header("x-auth-user", &user),
                    set_header(GROUPS_HEADER, &groups),
                    set_header(TENANT_HEADER, &tenant),
                ],
                headers_to_remove: vec!["authorization".to_owned()],
            }),
            ..CheckResponse::default()
        },
        Some(KnownVisitor::Outsider) => denial(Code::PermissionDenied, 403, Vec::new()),
        None => {
            let headers = vec![set_header("www-authenticate", CHALLENGE)];
            denial(Code::Unauthenticated, 401, headers)
        }
    })
}

fn denial(code: Code, http_status: i32, headers: Vec<HeaderValueOption>) -> CheckResponse {
    CheckResponse {
        status: EnvoyStatus { code: code as i32 },
        denied: Some(DeniedHttpResponse {
            status: EnvoyStatus { code: http_status },
            headers,
        }),
        allowed: None,
    }
}

/// Replaces the visitor's header of this name, even with an empty value.
fn set_header(key: &str, value: &str) -> HeaderValueOption {
    HeaderValueOption {
        header: EnvoyHeader {
            key: key.into(),
            value: value.into(),
            raw_value: Vec::new(),
        },
        append_action: OVERWRITE_OR_ADD,
        keep_empty_value: true,
    }
}

#[derive(prost::Message)]
#[prost(skip_debug)]
struct CheckRequest {
    #[prost(message, required, tag = "1")]
    attributes: AttributeContext,
}

#[derive(prost::Message)]
#[prost(skip_debug)]
struct AttributeContext {
    #[prost(message, required, tag = "1")]
    source: EnvoyPeer,
    #[prost(message, required, tag = "4")]
    request: EnvoyRequest,
    #[prost(btree_map = "string, string", tag = "10")]
    extensions: BTreeMap<String, String>,
}

#[derive(prost::Message)]
#[prost(skip_debug)]
struct EnvoyPeer {
    #[prost(message, required, tag = "1")]
    address: EnvoyAddress,
    #[prost(string, tag = "5")]
    certificate: String,
}

#[derive(prost::Message)]
#[prost(skip_debug)]
struct EnvoyAddress {
    #[prost(message, required, tag = "1")]
    socket: EnvoySocket,
}

#[derive(prost::Message)]
#[prost(skip_debug)]
struct EnvoySocket {
    #[prost(string, tag = "2")]
    address: String,
    #[prost(uint32, tag = "3")]
    port: u32,
}

#[derive(prost::Message)]
#[prost(skip_debug)]
struct EnvoyRequest {
    #[prost(message, required, tag = "2")]
    http: EnvoyHttpRequest,
}

#[derive(prost::Message)]
#[prost(skip_debug)]
struct EnvoyHttpRequest {
    /// Envoy declares the values as strings. As such, one cookie that is not UTF-8 would make the whole request unreadable.
    #[prost(btree_map = "string, bytes", tag = "3")]
    headers: BTreeMap<String, Vec<u8>>,
    #[prost(message, required, tag = "13")]
    header_list: EnvoyHeaders,
}

#[derive(prost::Message)]
#[prost(skip_debug)]
struct EnvoyHeaders {
    #[prost(message, repeated, tag = "1")]
    headers: Vec<EnvoyHeader>,
}

#[derive(prost::Message)]
#[prost(skip_debug)]
struct EnvoyHeader {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    value: String,
    #[prost(bytes = "vec", tag = "3")]
    raw_value: Vec<u8>,
}

#[derive(prost::Message)]
#[prost(skip_debug)]
struct CheckResponse {
    #[prost(message, required, tag = "1")]
    status: EnvoyStatus,
    #[prost(message, optional, tag = "2")]
    denied: Option<DeniedHttpResponse>,
    #[prost(message, optional, tag = "3")]
    allowed: Option<OkHttpResponse>,
}

/// A status of gRPC or HTTP.
#[derive(prost::Message)]
#[prost(skip_debug)]
struct EnvoyStatus {
    #[prost(int32, tag = "1")]
    code: i32,
}

#[derive(prost::Message)]
#[prost(skip_debug)]
struct DeniedHttpResponse {
    #[prost(message, required, tag = "1")]
    status: EnvoyStatus,
    #[prost(message, repeated, tag = "2")]
    headers: Vec<HeaderValueOption>,
}

#[derive(prost::Message)]
#[prost(skip_debug)]
struct OkHttpResponse {
    #[prost(message, repeated, tag = "2")]
    headers: Vec<HeaderValueOption>,
    #[prost(string, repeated, tag = "5")]
    headers_to_remove: Vec<String>,
}

#[derive(prost::Message)]
#[prost(skip_debug)]
struct HeaderValueOption {
    #[prost(message, required, tag = "1")]
    header: EnvoyHeader,
    #[prost(int32, tag = "3")]
    append_action: i32,
    #[prost(bool, tag = "4")]
    keep_empty_value: bool,
}
