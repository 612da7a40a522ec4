//! Follows a call to its end, to count it with its status and its duration.

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, Request, Response};
use http_body_util::BodyExt as _;
use portcullis_client::{Method, MethodKind, grpc_timeout};
use portcullis_cluster::net::RequestBody;
use tokio::time::Instant;
use tonic::{Code, Status};

use super::error::add_missing_reason;
use super::error_size::shorten_to_fit;
use crate::telemetry::CallCounts;

/// Counts the call when it is dropped, so that a cancelled one counts too.
pub(super) struct CountedCall {
    counts: Arc<CallCounts>,
    method: &'static Method,
    started: Instant,
    timeout: Option<Duration>,
    code: Option<Code>,
}

impl CountedCall {
    pub(super) fn begin(counts: &Arc<CallCounts>, request: &Request<RequestBody>) -> Self {
        let method = Method::at(request.uri().path());
        counts.begin(method);
        Self {
            counts: Arc::clone(counts),
            method,
            started: Instant::now(),
            timeout: grpc_timeout(request.headers()),
            code: None,
        }
    }

    /// A call that fails at once has its status in the headers. A stream ends with its trailers.
    pub(super) fn end_with(mut self, mut response: Response<RequestBody>) -> Response<RequestBody> {
        self.read_status(response.headers_mut());
        if self.code.is_some() || self.method.kind == MethodKind::Unary {
            self.code.get_or_insert(Code::Ok);
            return response;
        }
        response.map(|body| {
            RequestBody::new(body.map_frame(move |mut frame| {
                if let Some(trailers) = frame.trailers_mut() {
                    self.read_status(trailers);
                }
                frame
            }))
        })
    }

    fn read_status(&mut self, headers: &mut HeaderMap) {
        if let Some(code) = headers.get(Status::GRPC_STATUS) {
            self.code = Some(Code::from_bytes(code.as_bytes()));
            add_missing_reason(headers);
            shorten_to_fit(headers);
        }
    }
}

impl Drop for CountedCall {
    fn drop(&mut self) {
        let took = self.started.elapsed();
        let code = match self.code {
            Some(code) => code,
            None if self.timeout.is_some_and(|timeout| took >= timeout) => Code::DeadlineExceeded,
            None => Code::Cancelled,
        };
        self.counts.end(self.method, code, took);
    }
}
