//! Sends a call to one node, and finds out what the result means for the next attempt.

use std::error::Error;
use std::future::poll_fn;
use std::iter::successors;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use prost::Message as _;
use tokio::time::{Instant, sleep_until};
use tonic::body::Body;
use tonic::transport::Channel;
use tonic::{Code, ConnectError, Status, TimeoutExpired};
use tonic_types::StatusExt as _;
use tower::Service as _;

use crate::methods::{Method, MethodKind};
use crate::pb::v1;

/// A message follows a flag for compression and its length.
pub(super) const PREFIX_BYTES: usize = 5;
/// A response is read up to this size before the caller gets it, so that a break in its middle leads to another attempt.
const BUFFERED_BYTES: usize = 1 << 20;

pub(super) enum Outcome {
    Final(Response<Body>),
    /// The response is valid, but another node may have a better one.
    SecondBest(Response<Body>),
}

pub(super) struct Failure {
    pub(super) status: Status,
    pub(super) cause: Cause,
    pub(super) may_be_executed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The node asks for a retry after this time.
    Refused(Duration),
    BrokenConnection,
    Silence,
    Deadline,
}

impl Failure {
    pub(super) fn silence() -> Self {
        Self {
            status: Status::unavailable("the node has stopped answering"),
            cause: Cause::Silence,
            may_be_executed: true,
        }
    }

    pub(super) fn deadline() -> Self {
        Self {
            status: Status::deadline_exceeded("no answer before the deadline"),
            cause: Cause::Deadline,
            may_be_executed: true,
        }
    }

    fn of_connection(error: impl Error + Send + Sync + 'static) -> Self {
        let causes = || successors(Some(&error as &(dyn Error + 'static)), |error| (*error).source());
        if causes().any(<dyn Error>::is::<TimeoutExpired>) {
            return Self::deadline();
        }
        Self {
            may_be_executed: !causes().any(<dyn Error>::is::<ConnectError>),
            status: Status::from_error(Box::new(error)),
            cause: Cause::BrokenConnection,
        }
    }

    /// Returns `None` unless the response is an error that another attempt can avoid.
    fn of_response(response: &Response<Body>) -> Option<Self> {
        let Some(status) = Status::from_header_map(response.headers()) else {
            let code = response.status();
            let is_from_proxy = (502..=504).contains(&code.as_u16());
            return is_from_proxy.then(|| Self::of_connection(Status::unavailable(format!("HTTP status {code}"))));
        };
        let details = status.get_error_details();
        let Some(pause) = details.retry_info().and_then(|info| info.retry_delay) else {
            // A node always says when to retry, but a proxy in front of a stopped node does not.
            return (status.code() == Code::Unavailable).then(|| Self::of_connection(status));
        };
        Some(Self {
            status,
            cause: Cause::Refused(pause),
            may_be_executed: details
                .error_info()
                .is_some_and(|info| info.metadata.contains_key("outcome")),
        })
    }
}

pub(super) struct Attempt {
    pub(super) channel: Channel,
    pub(super) method: &'static Method,
    pub(super) deadline: Instant,
    pub(super) has_other_nodes: bool,
}

impl Attempt {
    pub(super) async fn send(mut self, request: Request<Body>) -> Result<Outcome, Failure> {
        poll_fn(|context| self.channel.poll_ready(context))
            .await
            .map_err(Failure::of_connection)?;
        let response = self.channel.call(request).await.map_err(Failure::of_connection)?;
        if let Some(failure) = Failure::of_response(&response) {
            return Err(failure);
        }
        if self.method.kind != MethodKind::Unary {
            return Ok(Outcome::Final(response));
        }
        self.read_message(response).await
    }

    async fn read_message(self, response: Response<Body>) -> Result<Outcome, Failure> {
        let (head, mut body) = response.into_parts();
        let mut data = Vec::new();
        let mut trailers = None;
        while let Some(frame) = body.frame().await {
            match frame.map_err(Failure::of_connection)?.into_data() {
                Ok(bytes) => data.extend_from_slice(&bytes),
                Err(other) => trailers = Some(other),
            }
            if data.len() > BUFFERED_BYTES {
                let deadline = self.deadline;
                let late = move || async move {
                    sleep_until(deadline).await;
                    Err(Failure::deadline().status)
                };
                let frames =
                    stream::iter([Ok(Frame::data(Bytes::from(data)))]).chain(BodyStream::new(ending_with(body, late)));
                return Ok(Outcome::Final(Response::from_parts(
                    head,
                    Body::new(StreamBody::new(frames)),
                )));
            }
        }
        let is_second_best =
            self.has_other_nodes && is_second_best(self.method, data.get(PREFIX_BYTES..).unwrap_or_default());
        let frames = [Frame::data(Bytes::from(data))].into_iter().chain(trailers);
        let body = StreamBody::new(stream::iter(frames.map(Ok::<_, Status>)));
        let response = Response::from_parts(head, Body::new(body));
        Ok(if is_second_best {
            Outcome::SecondBest(response)
        } else {
            Outcome::Final(response)
        })
    }
}

/// Whether a backend has failed on the responding node, or that node is cut off.
fn is_second_best(method: &Method, message: &[u8]) -> bool {
    let found = match method.name {
        "Authenticate" => v1::AuthenticateResponse::decode(message).map(|login| login.undecided),
        "Authorize" => v1::AuthorizeResponse::decode(message).map(|topics| topics.undecided),
        "ListNodes" => v1::ListNodesResponse::decode(message).map(|members| members.cut_off),
        "GetClusterStatus" => {
            v1::ClusterStatus::decode(message).map(|status| status.members.unwrap_or_default().cut_off)
        }
        _ => Ok(false),
    };
    found.unwrap_or(false)
}

/// A body that ends early with the result of `end`: an error, or trailers. That wait begins again after each frame.
pub(super) fn ending_with<F>(body: Body, end: impl Fn() -> F + Send + 'static) -> Body
where
    F: Future<Output = Result<HeaderMap, Status>> + Send + 'static,
{
    let frames = stream::unfold(Some((body, end)), |open| async move {
        let (mut body, end) = open?;
        let early_end = end();
        tokio::select! {
            biased;
            frame = body.frame() => Some((frame?, Some((body, end)))),
            trailers = early_end => Some((trailers.map(Frame::trailers), None)),
        }
    });
    Body::new(StreamBody::new(frames.fuse()))
}
