//! Sends requests to the management API of a broker.

use futures_util::{StreamExt as _, stream};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use portcullis_model::text::deepest_cause;
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use serde_json::Value;
use zeroize::Zeroizing;

/// Requests of one kind that run at the same time.
pub(super) const CONCURRENT_REQUESTS: usize = 8;
/// All but the unreserved characters of RFC 3986, 2.3. The `url` crate would leave `|`, `[`, `]` and `^`, which RabbitMQ refuses.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(super) struct HttpApi {
    pub(super) base: Url,
    pub(super) client: reqwest::Client,
    pub(super) user: String,
    pub(super) password: Zeroizing<String>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum BrokerError {
    #[error("`{base}`: {cause}")]
    Unreachable { base: String, cause: String },
    #[error("`{base}` answers {status}{}", advice(*.status))]
    Status { base: String, status: StatusCode },
    #[error("`{base}` does not answer like the API of this broker: check --broker-url")]
    OtherProgram { base: String },
}

/// A request that disconnects this number of clients.
pub(super) struct CloseRequest {
    pub(super) request: RequestBuilder,
    pub(super) clients: usize,
    /// Whether the status 404 means that the client has left by itself.
    pub(super) may_be_gone: bool,
}

#[derive(Default)]
pub(super) struct CloseOutcome {
    pub(super) closed: usize,
    pub(super) last_error: Option<BrokerError>,
}

fn advice(status: StatusCode) -> &'static str {
    match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            ": check that the credentials are those of an administrator"
        }
        StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => ": check --broker-url",
        _ => "",
    }
}

impl BrokerError {
    pub(super) fn has_status(&self, expected: &[StatusCode]) -> bool {
        matches!(self, Self::Status { status, .. } if expected.contains(status))
    }

    /// Whether the broker cannot take the name in the request, so that a retry would fail too.
    pub(super) fn refuses_name(&self) -> bool {
        self.has_status(&[StatusCode::BAD_REQUEST, StatusCode::URI_TOO_LONG])
    }
}

impl HttpApi {
    pub(super) fn request(&self, method: Method, segments: &[&str], query: &[(&str, &str)]) -> RequestBuilder {
        let mut path = self.base.path().to_owned();
        for segment in segments {
            path.push('/');
            path.extend(utf8_percent_encode(segment, ENCODED));
        }
        let mut url = self.base.clone();
        url.set_path(&path);
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        // RabbitMQ sends this reason to the client.
        self.client
            .request(method, url)
            .basic_auth(&self.user, Some(&*self.password))
            .header("x-reason", "access revoked")
    }

    pub(super) async fn get(&self, segments: &[&str], query: &[(&str, &str)]) -> Result<Value, BrokerError> {
        self.send(self.request(Method::GET, segments, query)).await
    }

    /// Returns `Null` for a response without JSON.
    pub(super) async fn send(&self, request: RequestBuilder) -> Result<Value, BrokerError> {
        let unreachable = |error: reqwest::Error| BrokerError::Unreachable {
            base: self.base.to_string(),
            cause: deepest_cause(&error),
        };
        let response = request.send().await.map_err(unreachable)?;
        if !response.status().is_success() {
            return Err(BrokerError::Status {
                base: self.base.to_string(),
                status: response.status(),
            });
        }
        let body = response.bytes().await.map_err(unreachable)?;
        Ok(serde_json::from_slice(&body).unwrap_or_default())
    }

    /// Sends all requests, also after one has failed.
    pub(super) async fn close_all(&self, requests: impl Iterator<Item = CloseRequest>) -> CloseOutcome {
        let calls = stream::iter(requests).map(|close| async move {
            match self.send(close.request).await {
                Ok(_) => Ok(close.clients),
                Err(error) if close.may_be_gone && error.has_status(&[StatusCode::NOT_FOUND]) => Ok(0),
                Err(error) => Err(error),
            }
        });
        let mut results = calls.buffer_unordered(CONCURRENT_REQUESTS);
        let mut outcome = CloseOutcome::default();
        while let Some(result) = results.next().await {
            match result {
                Ok(clients) => outcome.closed += clients,
                Err(error) => outcome.last_error = Some(error),
            }
        }
        outcome
    }

    /// The array that a response must have in this field.
    pub(super) fn array<'a>(&self, response: &'a Value, field: &str) -> Result<&'a [Value], BrokerError> {
        match response.get(field) {
            Some(Value::Array(items)) => Ok(items),
            _ => Err(BrokerError::OtherProgram {
                base: self.base.to_string(),
            }),
        }
    }
}
