//! Repeats a call at one node after the other, until it has a final response or its deadline has come.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, Full};
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::Status;
use tonic::body::Body;
use tower::Service;

use super::attempt::{Attempt, Cause, Failure, Outcome, PREFIX_BYTES, ending_with};
use super::nodes::{Health, Node, Nodes, after};
use super::own_writes::OwnWrites;
use crate::methods::{Method, MethodKind, Repetition};
use crate::pb::v1::login_server;
use crate::protocol::{MinRevision, grpc_timeout};

/// Shorter waits are not reported.
pub(super) const REPORTED_WAIT: Duration = Duration::from_secs(1);
/// On a slow link, health checks wait behind a file. So its node is silent only if the file has paused this long too.
const STREAM_PAUSE: Duration = Duration::from_secs(5);

type CallResult = Result<Response<Body>, Status>;

/// What all calls of a client share.
pub(crate) struct Shared {
    pub(crate) nodes: Nodes,
    pub(crate) own_writes: OwnWrites,
    pub(crate) timeout: Duration,
    pub(crate) on_wait: Option<fn(&str)>,
}

impl Shared {
    /// Waits until the caller should give up a stream at this node.
    async fn end_of_stream(self: Arc<Self>, node: usize, is_of_logins: bool) -> Result<HeaderMap, Status> {
        if is_of_logins {
            // A node can end these streams with OK at any time. So their callers open a new one, which goes to the better node.
            self.nodes.until_surpassed(node).await;
            return Ok(HeaderMap::from_iter([(
                Status::GRPC_STATUS,
                HeaderValue::from_static("0"),
            )]));
        }
        sleep_until(after(STREAM_PAUSE)).await;
        self.nodes.until_silent(node).await;
        Err(Failure::silence().status)
    }
}

/// The channel of a [`crate::Client`].
#[derive(Clone)]
pub struct Failover(pub(crate) Arc<Shared>);

impl Service<Request<Body>> for Failover {
    type Response = Response<Body>;
    type Error = Status;
    type Future = BoxFuture<'static, CallResult>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (mut head, body) = request.into_parts();
        let call = Call {
            shared: Arc::clone(&self.0),
            method: Method::at(head.uri.path()),
            began: Instant::now(),
            deadline: after(grpc_timeout(&head.headers).unwrap_or(self.0.timeout)),
            min_revision: self.0.own_writes.add_to(&mut head.headers),
        };
        let retries = self.0.nodes.are_several() || self.0.on_wait.is_some();
        if retries && call.method.kind != MethodKind::BidiStream {
            Box::pin(call.send_until_final(head, body))
        } else {
            Box::pin(call.send_once(Request::from_parts(head, body)))
        }
    }
}

struct Call {
    shared: Arc<Shared>,
    method: &'static Method,
    began: Instant,
    deadline: Instant,
    min_revision: Option<MinRevision>,
}

/// A request that can be sent several times, and what its attempts have shown.
struct Attempts {
    head: Parts,
    message: Bytes,
    /// Whether the request may be sent again although a node may have executed it.
    is_repeatable: bool,
    may_be_executed: bool,
    /// A call leaves a silent node only once, because its own data can be what delays the checks on a slow link.
    left_nodes: Vec<usize>,
    /// The error that explains most: a node's own words, if there are any.
    error: Option<Status>,
}

enum RoundEnd {
    Response(Response<Body>),
    RetryAfter(Duration),
    Hopeless,
}

impl Call {
    async fn send_once(self, request: Request<Body>) -> CallResult {
        let Some(node) = self.choose(&[], Health::HasQuorum).await else {
            return Err(Failure::deadline().status);
        };
        let outcome = self.attempt(node, request, self.shared.nodes.are_several()).await;
        let (Outcome::Final(response) | Outcome::SecondBest(response)) = outcome.map_err(|failure| failure.status)?;
        Ok(response)
    }

    async fn send_until_final(self, head: Parts, body: Body) -> CallResult {
        let message = body.collect().await?.to_bytes();
        let repeatable = match self.method.repetition {
            Repetition::Harmless => Some(message.clone()),
            Repetition::WithRequestId(field) => with_request_id(&message, field),
            Repetition::Never => None,
        };
        let mut attempts = Attempts {
            head,
            is_repeatable: repeatable.is_some(),
            message: repeatable.unwrap_or(message),
            may_be_executed: false,
            left_nodes: Vec::new(),
            error: None,
        };
        let mut on_wait = self.shared.on_wait;
        loop {
            let next_round = match self.try_each_node(&mut attempts).await {
                RoundEnd::Response(response) => return Ok(response),
                RoundEnd::RetryAfter(pause) if after(pause) < self.deadline => after(pause),
                RoundEnd::RetryAfter(_) | RoundEnd::Hopeless => return Err(self.final_error(attempts)),
            };
            if next_round >= self.began + REPORTED_WAIT
                && let Some(error) = &attempts.error
                && let Some(report) = on_wait.take()
            {
                report(error.message());
            }
            sleep_until(next_round).await;
        }
    }

    async fn try_each_node(&self, attempts: &mut Attempts) -> RoundEnd {
        let mut tried = Vec::new();
        let mut second_best = None;
        let mut pause = None;
        let mut enough = Health::HasQuorum;
        while let Some(node) = self.choose(&tried, enough).await {
            tried.push(node.index);
            let may_leave = attempts.is_repeatable && !attempts.left_nodes.contains(&node.index);
            let failure = match self.attempt(node, self.request(attempts), may_leave).await {
                Ok(Outcome::Final(response)) => return RoundEnd::Response(response),
                Ok(Outcome::SecondBest(response)) => {
                    second_best.get_or_insert(response);
                    enough = Health::Answers;
                    continue;
                }
                Err(failure) => failure,
            };
            attempts.may_be_executed |= failure.may_be_executed;
            if failure.may_be_executed && !attempts.is_repeatable {
                attempts.error = Some(failure.status);
                return RoundEnd::Hopeless;
            }
            if attempts.error.is_none() || matches!(failure.cause, Cause::Refused(_)) {
                attempts.error = Some(failure.status);
            }
            match failure.cause {
                Cause::Refused(time) => pause = Some(time),
                Cause::Silence => {
                    attempts.left_nodes.push(node.index);
                    pause.get_or_insert(Duration::ZERO);
                }
                Cause::BrokenConnection => {}
                Cause::Deadline => break,
            }
        }
        match (second_best, pause) {
            (Some(response), _) => RoundEnd::Response(response),
            (None, Some(pause)) => RoundEnd::RetryAfter(pause),
            (None, None) => RoundEnd::Hopeless,
        }
    }

    async fn choose(&self, tried: &[usize], enough: Health) -> Option<&Node> {
        timeout_at(self.deadline, self.shared.nodes.choose(tried, enough))
            .await
            .ok()?
    }

    /// Each attempt tells its node how much time is left.
    fn request(&self, attempts: &Attempts) -> Request<Body> {
        let mut timed = tonic::Request::new(());
        timed.set_timeout(self.deadline.saturating_duration_since(Instant::now()));
        let mut head = attempts.head.clone();
        head.headers.extend(timed.metadata().clone().into_headers());
        Request::from_parts(head, Body::new(Full::new(attempts.message.clone())))
    }

    async fn attempt(&self, node: &Node, request: Request<Body>, may_leave: bool) -> Result<Outcome, Failure> {
        let nodes = &self.shared.nodes;
        let attempt = Attempt {
            channel: node.channel.clone(),
            method: self.method,
            deadline: self.deadline,
            has_other_nodes: nodes.are_several(),
        };
        let result = tokio::select! {
            biased;
            result = attempt.send(request) => result,
            () = sleep_until(self.deadline) => Err(Failure::deadline()),
            () = nodes.until_silent(node.index), if may_leave => Err(Failure::silence()),
        };
        if let Ok(Outcome::Final(response)) = result {
            self.shared.own_writes.note(self.min_revision, response.headers());
            return Ok(Outcome::Final(response.map(|body| self.watch_stream(node.index, body))));
        }
        nodes.note_failure(node);
        if result
            .as_ref()
            .is_err_and(|failure| failure.cause == Cause::BrokenConnection)
        {
            nodes.note_broken_connection(node);
        }
        result
    }

    fn watch_stream(&self, node: usize, body: Body) -> Body {
        if self.method.kind == MethodKind::Unary {
            return body;
        }
        let shared = Arc::clone(&self.shared);
        let is_of_logins = self.method.service == login_server::SERVICE_NAME;
        let body = ending_with(body, move || Arc::clone(&shared).end_of_stream(node, is_of_logins));
        let shared = Arc::clone(&self.shared);
        let asked = self.min_revision;
        Body::new(body.map_frame(move |frame| {
            if let Some(trailers) = frame.trailers_ref() {
                shared.own_writes.note(asked, trailers);
            }
            frame
        }))
    }

    fn final_error(&self, attempts: Attempts) -> Status {
        let error = attempts.error.unwrap_or_else(|| Failure::deadline().status);
        if !attempts.may_be_executed || self.method.repetition == Repetition::Harmless {
            return error;
        }
        let message = format!("{}; a write may have been applied", error.message());
        // The details of one refusal can say that nothing was applied, although another attempt may have been.
        if attempts.is_repeatable && !error.details().is_empty() {
            return Status::deadline_exceeded(format!("no answer before the deadline: {message}"));
        }
        Status::with_details(error.code(), message, Bytes::copy_from_slice(error.details()))
    }
}

/// Puts a new request ID before the other fields. In protobuf the last value of a field counts, so the caller's own ID wins.
/// Returns `None` for a compressed message.
fn with_request_id(message: &[u8], field: u32) -> Option<Bytes> {
    const UNCOMPRESSED: u8 = 0;
    let ([UNCOMPRESSED, ..], fields) = message.split_first_chunk::<PREFIX_BYTES>()? else {
        return None;
    };
    let mut id = Vec::new();
    prost::encoding::string::encode(field, &uuid::Uuid::new_v4().to_string(), &mut id);
    let length = u32::try_from(id.len() + fields.len()).ok()?.to_be_bytes();
    Some([&[UNCOMPRESSED][..], &length, &id, fields].concat().into())
}
