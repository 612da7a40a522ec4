//! Every unary method as JSON over HTTP, as in the Connect protocol.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::header::{ALLOW, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::Response;
use axum::routing::{any, get};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use http_body_util::BodyExt as _;
use portcullis_client::pb::DESCRIPTORS;
use portcullis_model::text;
use portcullis_server::api::{PUBLIC_REQUEST_BYTES, bearer, double_to_json, status};
use prost::Message as _;
use prost_reflect::{
    DescriptorError, DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor, ServiceDescriptor,
};
use serde::de::DeserializeSeed as _;
use serde_json::{Value, json};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::body::{BodyEncoding, SentBody};
use super::channel::{Gateway, connect_code, invalid, json_response, parse_body, refuse_browsers};
use super::openapi;
use super::password_hint::PasswordHint;

/// A gRPC frame begins with a flag for compression and the length of the message.
const FRAME_HEAD_BYTES: usize = 5;
const UNCOMPRESSED: u8 = 0;
/// gRPC allows eight digits.
const MAX_TIMEOUT_MS: u64 = 99_999_999;

pub(super) fn routes(gateway: &Gateway) -> Result<Router, DescriptorError> {
    let pool = DescriptorPool::decode(DESCRIPTORS)?;
    let services: Arc<[_]> = pool
        .services()
        .filter(|service| service.package_name() == "portcullis.v1")
        .collect();
    let mut routes = Router::new();
    for service in services.iter().cloned() {
        let path = format!("/{}/{{method}}", service.full_name());
        let gateway = gateway.clone();
        routes = routes.route(&path, any(move |request| respond(gateway, service, request)));
    }
    let names: Vec<_> = services.iter().map(ServiceDescriptor::full_name).collect();
    let unknown = format!("no such service; there are {}", names.join(", "));
    // Otherwise the dashboard would answer a mistyped call with a page.
    let routes = routes.route(
        "/portcullis.{service}/{method}",
        any(async move || refusal(StatusCode::NOT_FOUND, unknown)),
    );
    Ok(routes.route(
        "/openapi.json",
        get(async move || json_response(StatusCode::OK, &openapi::document(&services))),
    ))
}

async fn respond(gateway: Gateway, service: ServiceDescriptor, request: Request) -> Response {
    let name = request.uri().path().rsplit('/').next().unwrap_or_default();
    let Some(method) = service.methods().find(|method| method.name() == name) else {
        let names: Vec<_> = service
            .methods()
            .filter(openapi::is_unary)
            .map(|method| method.name().to_owned())
            .collect();
        return refusal(
            StatusCode::NOT_FOUND,
            format!("no such method; `{}` has {}", service.name(), names.join(", ")),
        );
    };
    if request.method() != Method::POST {
        let mut response = refusal(StatusCode::METHOD_NOT_ALLOWED, "send this request with POST".into());
        response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
        return response;
    }
    if !openapi::is_unary(&method) || !can_be_json(request.headers()) {
        return refusal(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "this port takes single messages in JSON, plain or with gzip; for streams and protobuf, use the gRPC port"
                .into(),
        );
    }
    match call(&gateway, &method, request).await {
        Ok(message) => json_response(StatusCode::OK, &message),
        Err(error) => error_response(&error),
    }
}

/// Rules out other compression than gzip, and the binary content types. Other types pass, because `curl -d` calls JSON a form.
fn can_be_json(headers: &HeaderMap) -> bool {
    let is_binary = headers.get(CONTENT_TYPE).is_some_and(|value| {
        let content_type = String::from_utf8_lossy(value.as_bytes());
        content_type.contains("proto") || content_type.contains("grpc")
    });
    !is_binary && BodyEncoding::of(headers) != BodyEncoding::Unknown
}

fn refusal(http: StatusCode, why: String) -> Response {
    let mut response = error_response(&status(Code::Unimplemented, "UNKNOWN_METHOD", why));
    *response.status_mut() = http;
    response
}

async fn call(gateway: &Gateway, method: &MethodDescriptor, request: Request) -> Result<Value, Status> {
    let (head, body) = request.into_parts();
    refuse_browsers(&head.headers)?;
    let key = bearer(&head.headers);
    let input = method.input();
    let limit = if key.is_some() {
        gateway.max_json_bytes()
    } else {
        PUBLIC_REQUEST_BYTES
    };
    let body = SentBody::new(&head.headers, body);
    let hint = Arc::new(PasswordHint::default());
    let shared_hint = Arc::clone(&hint);
    // The service reads this stream, so nothing is parsed before the guard has checked the key.
    let message = futures_util::stream::once(async move {
        let message = parse_message(input, &body.read(limit).await?)?;
        shared_hint.examine(&message);
        frame(&message)
    });
    let mut request = Request::new(Body::from_stream(message));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = head.uri;
    *request.headers_mut() = grpc_headers(&head.headers)?;

    let response = gateway.channel("json", key, head.extensions).send(request).await;
    let mut json = response_to_json(method, response).await?;
    hint.add_to_denial(&mut json);
    Ok(json)
}

async fn response_to_json(method: &MethodDescriptor, response: Response) -> Result<Value, Status> {
    let (head, body) = response.into_parts();
    let body = body.collect().await.map_err(|error| Status::from_error(error.into()))?;
    check_grpc_status(&head.headers)?;
    if let Some(trailers) = body.trailers() {
        check_grpc_status(trailers)?;
    }

    let internal = |error: &dyn std::fmt::Display| Status::internal(format!("cannot convert the response: {error}"));
    let bytes = body.to_bytes();
    let message = DynamicMessage::decode(method.output(), bytes.get(FRAME_HEAD_BYTES..).unwrap_or_default())
        .map_err(|error| internal(&error))?;
    let mut json = serde_json::to_value(message).map_err(|error| internal(&error))?;
    with_whole_numbers(&mut json);
    Ok(json)
}

fn check_grpc_status(headers: &HeaderMap) -> Result<(), Status> {
    match Status::from_header_map(headers) {
        Some(error) if error.code() != Code::Ok => Err(error),
        _ => Ok(()),
    }
}

fn grpc_headers(sent: &HeaderMap) -> Result<HeaderMap, Status> {
    let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/grpc"))]);
    if let Some(timeout) = sent.get("connect-timeout-ms") {
        let millis = timeout.to_str().ok().and_then(|text| text.parse::<u64>().ok());
        let timeout = millis.and_then(|millis| HeaderValue::try_from(format!("{}m", millis.min(MAX_TIMEOUT_MS))).ok());
        headers.insert(
            "grpc-timeout",
            timeout.ok_or_else(|| invalid("`Connect-Timeout-Ms` must be a number"))?,
        );
    }
    if let Some(parent) = sent.get("traceparent") {
        headers.insert("traceparent", parent.clone());
    }
    Ok(headers)
}

/// Converts a JSON body to a message of the type `input`.
fn parse_message(input: MessageDescriptor, body: &[u8]) -> Result<DynamicMessage, Status> {
    let json = parse_body(body)?;
    let mut track = serde_path_to_error::Track::new();
    let has_text = input.get_field_by_name("password_text").is_some();
    input
        .deserialize(serde_path_to_error::Deserializer::new(json, &mut track))
        .map_err(|error| {
            let why = error.to_string();
            let path = track.path().to_string();
            invalid(match path.as_str() {
                "password" if has_text => "`password` must be base64; send text as `passwordText`".to_owned(),
                _ if why.contains("base64") => format!("`{path}` must be base64"),
                "." => text::without_value(&why).to_owned(),
                _ => format!("`{path}`: {}", text::without_value(&why)),
            })
        })
}

fn frame(message: &DynamicMessage) -> Result<Bytes, Status> {
    let encoded = message.encode_to_vec();
    let length = u32::try_from(encoded.len()).map_err(|_| invalid("the request is too large"))?;
    Ok([&[UNCOMPRESSED][..], &length.to_be_bytes(), &encoded].concat().into())
}

/// Writes `5432.0` as `5432`. All numbers in settings are doubles in protobuf, but readers expect a port to be an integer.
fn with_whole_numbers(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(with_whole_numbers),
        Value::Array(items) => items.iter_mut().for_each(with_whole_numbers),
        Value::Number(number) if number.is_f64() => *value = double_to_json(number.as_f64().unwrap_or_default()),
        _ => {}
    }
}

/// `reason` and `violations` repeat the details in a form that scripts can read.
fn error_response(error: &Status) -> Response {
    let code = connect_code(error.code());
    let known = error.get_error_details();
    let details = tonic_types::Status::decode(error.details()).unwrap_or_default().details;
    let details = details
        .iter()
        .map(|any| json!({"type": any.type_url.rsplit('/').next(), "value": STANDARD_NO_PAD.encode(&any.value)}));
    let violations = known.bad_request().into_iter().flat_map(|bad| &bad.field_violations);
    let violations =
        violations.map(|violation| json!({"field": violation.field, "description": violation.description}));
    let info = known.error_info();
    let body = json!({
        "code": code.name,
        "message": error.message(),
        "reason": info.map_or_else(|| code.name.to_ascii_uppercase(), |info| info.reason.clone()),
        "metadata": info.map(|info| info.metadata.clone()).unwrap_or_default(),
        "violations": Value::from_iter(violations),
        "details": Value::from_iter(details),
    });
    let mut response = json_response(code.status, &body);
    if code.status == StatusCode::UNAUTHORIZED {
        response
            .headers_mut()
            .insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    if let Some(delay) = known.retry_info().and_then(|info| info.retry_delay) {
        response
            .headers_mut()
            .insert(RETRY_AFTER, delay.as_secs().max(1).into());
    }
    response
}
