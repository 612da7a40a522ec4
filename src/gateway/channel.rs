//! Lets interfaces on the HTTP port call the guarded gRPC services within the process.

use std::convert::Infallible;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, ORIGIN, X_CONTENT_TYPE_OPTIONS};
use axum::http::{Extensions, HeaderMap, HeaderValue, Request, Response, StatusCode};
use axum::response::IntoResponse as _;
use futures_util::future::BoxFuture;
use portcullis_model::text;
use portcullis_server::api::{GuardedServices, Interface, permission_denied, status};
use serde_json::Value;
use tonic::{Code, Status};

/// A level of JSON takes three of the 100 levels that protobuf decodes.
const MAX_DEPTH: usize = 30;

#[derive(Clone)]
pub(super) struct Gateway {
    pub(super) api: GuardedServices,
    pub(super) max_message_bytes: usize,
}

impl Gateway {
    /// The services for one HTTP request, whose `extensions` have the address of its client.
    pub(super) fn channel(&self, interface: &'static str, key: Option<&str>, mut extensions: Extensions) -> Channel {
        extensions.insert(Interface(interface));
        let authorization = key.and_then(|key| HeaderValue::from_bytes(format!("Bearer {key}").as_bytes()).ok());
        Channel {
            api: self.api.clone(),
            authorization,
            extensions,
        }
    }

    /// JSON is longer than the same message in protobuf.
    pub(super) const fn max_json_bytes(&self) -> usize {
        self.max_message_bytes.saturating_mul(4)
    }
}

/// Sends calls with the key and the address of an HTTP client.
#[derive(Clone)]
pub(super) struct Channel {
    api: GuardedServices,
    authorization: Option<HeaderValue>,
    extensions: Extensions,
}

impl Channel {
    pub(super) async fn send(self, mut request: Request<Body>) -> Response<Body> {
        request.extensions_mut().extend(self.extensions);
        if let Some(authorization) = self.authorization {
            request.headers_mut().insert(AUTHORIZATION, authorization);
        }
        self.api.call(request).await
    }
}

impl tower::Service<Request<tonic::body::Body>> for Channel {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<tonic::body::Body>) -> Self::Future {
        let response = self.clone().send(request.map(Body::new));
        Box::pin(async move { Ok(response.await) })
    }
}

/// Browsers add one of these headers to every request of a page, and the page cannot remove them.
pub(super) fn refuse_browsers(headers: &HeaderMap) -> Result<(), Status> {
    if headers.contains_key(ORIGIN) || headers.contains_key("sec-fetch-site") {
        return Err(permission_denied(
            "",
            "browsers cannot call this API: send the request without `Origin` and `Sec-Fetch-Site`",
        ));
    }
    Ok(())
}

pub(super) fn invalid(why: impl Into<String>) -> Status {
    status(Code::InvalidArgument, "INVALID_ARGUMENT", why)
}

/// Parses JSON. An empty body is an empty object.
pub(super) fn parse_body(bytes: &[u8]) -> Result<Value, Status> {
    let decoded = text::decode(bytes).map_err(|error| invalid(format!("the request {error}")))?;
    let json = if decoded.text.trim().is_empty() {
        "{}"
    } else {
        &decoded.text
    };
    let value = text::parse_json(json).map_err(|error| invalid(format!("the request {error}")))?;
    if !is_within(&value, MAX_DEPTH) {
        return Err(invalid(format!("the request is nested deeper than {MAX_DEPTH} levels")));
    }
    Ok(value)
}

/// Whether a value has at most `depth` levels of arrays and objects.
fn is_within(value: &Value, depth: usize) -> bool {
    match value {
        Value::Array(items) => depth > 0 && items.iter().all(|item| is_within(item, depth - 1)),
        Value::Object(fields) => depth > 0 && fields.values().all(|field| is_within(field, depth - 1)),
        _ => true,
    }
}

pub(super) fn json_response(status: StatusCode, body: &Value) -> Response<Body> {
    let headers = [
        (CONTENT_TYPE, "application/json"),
        (CACHE_CONTROL, "no-store"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (status, headers, format!("{body}\n")).into_response()
}

/// The name of a code in the Connect protocol, and its HTTP status.
pub(super) struct ConnectCode {
    pub(super) name: &'static str,
    pub(super) status: StatusCode,
}

pub(super) fn connect_code(code: Code) -> ConnectCode {
    let (name, status) = match code {
        Code::Cancelled => ("canceled", 499),
        Code::InvalidArgument => ("invalid_argument", 400),
        Code::DeadlineExceeded => ("deadline_exceeded", 504),
        Code::NotFound => ("not_found", 404),
        Code::AlreadyExists => ("already_exists", 409),
        Code::PermissionDenied => ("permission_denied", 403),
        Code::ResourceExhausted => ("resource_exhausted", 429),
        Code::FailedPrecondition => ("failed_precondition", 400),
        Code::Aborted => ("aborted", 409),
        Code::OutOfRange => ("out_of_range", 400),
        Code::Unimplemented => ("unimplemented", 501),
        Code::Internal => ("internal", 500),
        Code::Unavailable => ("unavailable", 503),
        Code::DataLoss => ("data_loss", 500),
        Code::Unauthenticated => ("unauthenticated", 401),
        Code::Ok | Code::Unknown => ("unknown", 500),
    };
    ConnectCode {
        name,
        status: StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
    }
}
