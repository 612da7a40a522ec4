//! Reads requests and writes responses: JSON, forms, and gRPC messages.

use std::borrow::Cow;
use std::str::FromStr;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, AsHeaderName, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, StatusCode};
use portcullis_cluster::net::{single_response, take_single_message};
use portcullis_model::auth::{Access, Action, Credentials, RequestedNamespace, Secret};
use serde::Serialize;
use serde_json::Value;
use tonic::server::Grpc;
use tonic::{Code, Status};
use tonic_prost::ProstCodec;

use super::call::{AdapterCall, CallError, CallResult};
use super::field_list::FieldList;

/// The limit is enough for the longest topic or certificate in any encoding.
const MAX_BODY_BYTES: usize = 1 << 20;
const INVALID_MESSAGE: &str = "the gRPC message is invalid, has more than 1 MiB, or has text that is not UTF-8";

/// The named values of a request. A missing field, `null` and empty text are the same.
pub(super) struct RequestFields(pub(super) FieldList);

/// The body of a request, or its query if there is no body.
pub(super) async fn read_body(call: &AdapterCall<'_>, request: Request) -> CallResult<Bytes> {
    let (head, body) = request.into_parts();
    let body = to_bytes(body, MAX_BODY_BYTES).await;
    let mut body = body.map_err(|_| CallError::malformed("body", "is incomplete or has more than 1 MiB"))?;
    if body.is_empty() {
        body = Bytes::copy_from_slice(head.uri.query().unwrap_or_default().as_bytes());
    }
    Ok(call.body.get_or_init(|| body).clone())
}

impl RequestFields {
    pub(super) async fn read(call: &AdapterCall<'_>, request: Request) -> CallResult<Self> {
        Self::parse(&read_body(call, request).await?)
    }

    /// Reads a JSON object or a form. Programs do not name the content type reliably.
    pub(super) fn parse(text: &[u8]) -> CallResult<Self> {
        if text.trim_ascii_start().starts_with(b"{") || !text.contains(&b'=') {
            let text = str::from_utf8(text).map_err(|_| CallError::malformed("body", "has text that is not UTF-8"))?;
            let fields = serde_json::from_str(text);
            return fields
                .map(Self)
                .map_err(|_| CallError::malformed("body", "is not a JSON object or a form"));
        }
        let pairs = form_urlencoded::parse(text);
        let fields = pairs.map(|(name, value)| (name.into_owned(), value.into()));
        Ok(Self(FieldList::new(fields.collect())))
    }

    /// The first of these fields that has a value; empty if none has.
    pub(super) fn text(&self, names: &[&str]) -> CallResult<&str> {
        for (name, value) in self.0.iter().filter(|(name, _)| names.contains(name)) {
            match value {
                Value::String(text) if !text.is_empty() => return Ok(text),
                Value::String(_) | Value::Null => {}
                _ => return Err(CallError::malformed(name, "must be text")),
            }
        }
        Ok("")
    }

    /// A number or a flag, also as text.
    pub(super) fn parsed<T: FromStr>(&self, name: &str) -> CallResult<Option<T>> {
        let parsed = match self.0.get(name) {
            None | Some(Value::Null) => return Ok(None),
            Some(Value::String(text)) if text.is_empty() => return Ok(None),
            Some(Value::String(text)) => text.parse(),
            Some(other) => other.to_string().parse(),
        };
        parsed
            .map(Some)
            .map_err(|_| CallError::malformed(name, "has an invalid value"))
    }

    pub(super) fn base64(&self, name: &str) -> CallResult<Vec<u8>> {
        STANDARD
            .decode(self.text(&[name])?)
            .map_err(|_| CallError::malformed(name, "must be base64"))
    }

    /// The client, by the field names that brokers use.
    pub(super) fn client(&self) -> CallResult<Credentials> {
        Ok(Credentials {
            username: self.text(&["username", "user"])?.into(),
            password: password(self.text(&["password", "pass"])?),
            client_id: self
                .text(&["clientid", "client_id", "clientId", "variable_map.client_id"])?
                .into(),
            peer_host: self.text(&["peerhost", "peer_host", "peer_addr", "ip"])?.into(),
            namespace: RequestedNamespace {
                name: self.text(&["namespace"])?.into(),
                is_from_key: false,
            },
            ..Credentials::default()
        })
    }

    /// A certificate in PEM, or its DER in base64. Other text is no certificate: EMQX sends `undefined` for a client without one.
    pub(super) fn certificate(&self, name: &str) -> CallResult<Vec<u8>> {
        let text = self.text(&[name])?;
        Ok(if text.starts_with("-----") {
            text.into()
        } else {
            STANDARD.decode(text).unwrap_or_default()
        })
    }

    /// The fields `topic`, `qos` and `retain`.
    pub(super) fn access(&self, action: Action) -> CallResult<Access> {
        Ok(Access {
            qos: self.parsed("qos")?,
            retain: self.parsed("retain")?,
            ..Access::new(action, self.text(&["topic"])?)
        })
    }
}

/// Most brokers send an empty password for a client without one.
pub(super) fn password(text: &str) -> Option<Secret> {
    (!text.is_empty()).then(|| Secret::new(text))
}

/// The last header of this name; empty if it is missing. An odd byte spoils only its own place, because a visitor can put one
/// into a header to which the proxy then adds.
pub(super) fn header(headers: &HeaderMap, name: impl AsHeaderName) -> Cow<'_, str> {
    let last = headers.get_all(name).into_iter().next_back();
    last.map(|value| String::from_utf8_lossy(value.as_bytes()))
        .unwrap_or_default()
}

/// The content of an `Authorization` header. A bearer token is a password without a user name.
#[derive(Default)]
pub(super) struct HttpCredentials {
    pub(super) username: String,
    pub(super) password: Option<Secret>,
    pub(super) is_bearer: bool,
}

pub(super) fn authorization(value: &str) -> CallResult<HttpCredentials> {
    if value.is_empty() {
        return Ok(HttpCredentials::default());
    }
    parse_authorization(value).ok_or_else(|| CallError::malformed(AUTHORIZATION.as_str(), "must be Basic or Bearer"))
}

fn parse_authorization(value: &str) -> Option<HttpCredentials> {
    let (scheme, data) = value.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(HttpCredentials {
            username: String::new(),
            password: password(data.trim()),
            is_bearer: true,
        });
    }
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let pair = Secret::new(STANDARD.decode(data.trim()).ok()?);
    let mut parts = pair.expose().splitn(2, |byte| *byte == b':');
    let username = str::from_utf8(parts.next()?).ok()?.to_owned();
    let password = Secret::new(parts.next()?);
    Some(HttpCredentials {
        username,
        password: Some(password),
        is_bearer: false,
    })
}

pub(super) fn json_response(body: &impl Serialize) -> Response {
    // Most responses fit this capacity, and none has a part that JSON cannot express.
    let mut json = Vec::with_capacity(512);
    let _ = serde_json::to_writer(&mut json, body);
    with_json_type(json.into())
}

/// A response whose JSON is always the same.
pub(super) fn fixed_json(json: &'static str) -> Response {
    with_json_type(json.into())
}

fn with_json_type(body: Body) -> Response {
    let mut response = Response::new(body);
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// gRPC clients read status 404 as UNIMPLEMENTED.
pub(super) fn not_found() -> Response {
    (StatusCode::NOT_FOUND, "No adapter has this path.\n").into_response()
}

/// Serves a gRPC call with one request and one response.
pub(super) async fn unary<In, Out, F>(
    call: &AdapterCall<'_>,
    mut request: Request,
    respond: impl Fn(In) -> F,
) -> Response
where
    In: prost::Message + Default + 'static,
    Out: prost::Message + 'static,
    F: Future<Output = Result<Out, Status>>,
{
    if let Some(sent) = take_single_message(&mut request, MAX_BODY_BYTES, |bytes| In::decode(bytes).ok()).await {
        return match respond(sent).await {
            Ok(message) => single_response(message.encoded_len(), |bytes| message.encode_raw(bytes)),
            Err(status) => status.into_http(),
        };
    }

    let service = tower::service_fn(move |request: tonic::Request<In>| {
        let response = respond(request.into_inner());
        async move { response.await.map(tonic::Response::new) }
    });
    let mut grpc = Grpc::new(ProstCodec::<Out, In>::default()).max_decoding_message_size(MAX_BODY_BYTES);
    let response = Box::pin(grpc.unary(service, request)).await;
    // The adapters fail only with UNAVAILABLE, so each other error comes from decoding.
    let error = Status::from_header_map(response.headers());
    if error.is_some_and(|status| status.code() != Code::Unavailable) {
        call.refuse(Credentials::default(), INVALID_MESSAGE.to_owned());
    }
    response.map(Body::new)
}
