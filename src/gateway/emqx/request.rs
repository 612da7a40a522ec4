//! The caller and the input of a request, and errors in EMQX's form.

use std::collections::HashMap;

use axum::RequestPartsExt as _;
use axum::extract::{FromRequest, RawPathParams, Request};
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use portcullis_client::pb::v1::ListNamespacesRequest;
use portcullis_client::pb::v1::users_client::UsersClient;
use portcullis_cluster::net::client_address;
use portcullis_model::text;
use portcullis_server::api::bearer;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::query::QueryParameters;
use super::warnings::Warnings;
use crate::body::SentBody;
use crate::channel::{Channel, Gateway, connect_code, json_response, parse_body, refuse_browsers};

pub(super) type EmqxResult = Result<Response, EmqxError>;

#[derive(Debug)]
pub(super) struct EmqxError {
    pub(super) status: StatusCode,
    pub(super) code: &'static str,
    pub(super) message: String,
}

impl EmqxError {
    pub(super) fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
        }
    }
}

pub(super) fn bad_request(message: impl Into<String>) -> EmqxError {
    EmqxError::new(StatusCode::BAD_REQUEST, "BAD_REQUEST", message)
}

pub(super) fn not_found(message: impl Into<String>) -> EmqxError {
    EmqxError::new(StatusCode::NOT_FOUND, "NOT_FOUND", message)
}

/// Programs take a 404 for "this client is not connected", so a path that Portcullis lacks gets another status.
pub(super) fn not_implemented(message: &str) -> EmqxError {
    EmqxError::new(StatusCode::NOT_IMPLEMENTED, "NOT_IMPLEMENTED", message)
}

impl From<Status> for EmqxError {
    fn from(error: Status) -> Self {
        let code = match error.code() {
            Code::NotFound => "NOT_FOUND",
            Code::AlreadyExists => "ALREADY_EXISTS",
            Code::Unauthenticated => "BAD_API_KEY_OR_SECRET",
            Code::PermissionDenied => "UNAUTHORIZED_ROLE",
            Code::Aborted => "CONFLICT",
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => "BAD_REQUEST",
            Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted => "SERVICE_UNAVAILABLE",
            _ => "INTERNAL_ERROR",
        };
        Self::new(connect_code(error.code()).status, code, error.message())
    }
}

impl IntoResponse for EmqxError {
    fn into_response(self) -> Response {
        let mut response = json_response(self.status, &json!({"code": self.code, "message": self.message}));
        // Some clients, such as wget, send their key only after this challenge.
        if self.status == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static("Basic realm=\"portcullis\"");
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        }
        response
    }
}

pub(super) fn ok(body: &Value) -> EmqxResult {
    Ok(json_response(StatusCode::OK, body))
}

pub(super) fn no_content() -> EmqxResult {
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// A request with a valid key. The services check its role and scope.
pub(super) struct EmqxCall {
    pub(super) channel: Channel,
    /// The variables of the path, decoded.
    path: HashMap<String, String>,
    pub(super) query: QueryParameters,
    pub(super) warnings: Warnings,
    pub(super) content_type: Option<HeaderValue>,
    /// The mutex exists only because a body is not `Sync`.
    body: std::sync::Mutex<SentBody>,
    max_json_bytes: usize,
}

impl FromRequest<Gateway> for EmqxCall {
    type Rejection = EmqxError;

    async fn from_request(request: Request, gateway: &Gateway) -> Result<Self, EmqxError> {
        let (mut head, body) = request.into_parts();
        refuse_browsers(&head.headers)?;
        let SentKey { key, code_if_wrong } = key_of(&head.headers).ok_or_else(|| {
            EmqxError::new(
                StatusCode::UNAUTHORIZED,
                "AUTHORIZATION_HEADER_ERROR",
                "send an API key of Portcullis as the password of Basic authentication, or as a bearer token",
            )
        })?;
        let channel = channel_for(gateway, &key, &head.extensions, code_if_wrong).await?;
        let path: RawPathParams = head.extract().await.map_err(|_| bad_request("the path is not UTF-8"))?;
        let query = QueryParameters::of(&head.uri)?;
        Ok(Self {
            channel,
            path: path
                .iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            query,
            warnings: head.extensions.remove().unwrap_or_default(),
            content_type: head.headers.remove(CONTENT_TYPE),
            body: SentBody::new(&head.headers, body).into(),
            max_json_bytes: gateway.max_json_bytes(),
        })
    }
}

/// Fails with `code` unless the key is valid.
pub(super) async fn channel_for(
    gateway: &Gateway,
    key: &str,
    extensions: &axum::http::Extensions,
    code: &'static str,
) -> Result<Channel, EmqxError> {
    let channel = gateway.channel("emqx", Some(key), extensions.clone());
    let is_valid =
        client_address(extensions).is_some_and(|address| gateway.api.operators().authenticate(key, address).is_some());
    if !is_valid {
        // Any call will do here.
        // The guard records the refusal, and knows whether this node may just not have heard of the key yet.
        let refused = UsersClient::new(channel.clone())
            .list_namespaces(ListNamespacesRequest::default())
            .await;
        refused.map_err(|error| match error.code() {
            Code::Unauthenticated => EmqxError { code, ..error.into() },
            _ => error.into(),
        })?;
    }
    Ok(channel)
}

struct SentKey {
    key: String,
    /// EMQX's error code for a wrong key, which depends on how the key was sent.
    code_if_wrong: &'static str,
}

fn key_of(headers: &HeaderMap) -> Option<SentKey> {
    if let Some(token) = bearer(headers) {
        return Some(SentKey {
            key: token.to_owned(),
            code_if_wrong: "BAD_TOKEN",
        });
    }

    let header = headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, encoded) = header.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let decoded = text::decode_base64(encoded)?;
    let (_user, password) = str::from_utf8(&decoded).ok()?.split_once(':')?;
    Some(SentKey {
        key: password.trim().to_owned(),
        code_if_wrong: "BAD_API_KEY_OR_SECRET",
    })
}

impl EmqxCall {
    pub(super) fn path(&self, name: &str) -> String {
        self.path.get(name).cloned().unwrap_or_default()
    }

    pub(super) fn take_body(&mut self) -> SentBody {
        self.body.get_mut().map(std::mem::take).unwrap_or_default()
    }

    pub(super) async fn json<T: DeserializeOwned>(&mut self) -> Result<T, EmqxError> {
        read_json(self.take_body(), self.max_json_bytes).await
    }
}

pub(super) async fn read_json<T: DeserializeOwned>(body: SentBody, limit: usize) -> Result<T, EmqxError> {
    let bytes = body.read(limit).await?;
    serde_path_to_error::deserialize(parse_body(&bytes)?).map_err(|error| {
        let why = error.inner().to_string();
        bad_request(match error.path().to_string().as_str() {
            "." => text::without_value(&why).to_owned(),
            path => format!("`{path}`: {}", text::without_value(&why)),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(header: &'static str) -> Option<SentKey> {
        key_of(&HeaderMap::from_iter([(
            AUTHORIZATION,
            HeaderValue::from_static(header),
        )]))
    }

    #[test]
    fn the_key_is_a_bearer_token_or_the_password_of_basic_authentication() {
        let token = key("Bearer pck_a").unwrap();
        assert_eq!(token.key, "pck_a");
        assert_eq!(token.code_if_wrong, "BAD_TOKEN");

        // The header encodes `a:b:c` and a line end.
        let password = key("basic YTpiOmMK").unwrap();
        assert_eq!(password.key, "b:c");
        assert_eq!(password.code_if_wrong, "BAD_API_KEY_OR_SECRET");

        for header in ["Basic", "Basic YWJj", "Basic ???", "Digest YTpiOmMK"] {
            assert!(key(header).is_none(), "{header}");
        }
    }

    #[test]
    fn an_error_of_a_service_gets_a_code_of_emqx() {
        for (grpc, status, code) in [
            (Code::Aborted, 409, "CONFLICT"),
            (Code::FailedPrecondition, 400, "BAD_REQUEST"),
            (Code::PermissionDenied, 403, "UNAUTHORIZED_ROLE"),
            (Code::Unavailable, 503, "SERVICE_UNAVAILABLE"),
            (Code::DataLoss, 500, "INTERNAL_ERROR"),
        ] {
            let error = EmqxError::from(Status::new(grpc, "why"));
            assert_eq!(error.status.as_u16(), status);
            assert_eq!(error.code, code);
            assert_eq!(error.message, "why");
        }
    }

    #[tokio::test]
    async fn an_error_in_the_body_names_the_field_but_not_its_value() {
        let body = axum::body::Body::from(r#"{"password": 7654321}"#);
        let error = read_json::<HashMap<String, String>>(SentBody::new(&HeaderMap::new(), body), 100)
            .await
            .unwrap_err();
        assert!(error.message.starts_with("`password`: "), "{error:?}");
        assert!(!error.message.contains("7654321"), "{error:?}");
    }
}
