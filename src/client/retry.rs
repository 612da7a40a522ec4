//! Retries calls that a node cannot answer yet, because it starts, has no leader or is overloaded.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::Either;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use tonic::body::Body;
use tonic::transport::{Channel, Error};
use tonic_types::StatusExt as _;
use tower::Service;

/// Methods with a stream as request, which cannot be repeated.
pub const CLIENT_STREAMS: [&str; 3] = [
    "/portcullis.v1.Login/AuthenticateStream",
    "/portcullis.v1.Login/AuthorizeStream",
    "/portcullis.v1.Users/Import",
];
/// The writes of these services have a request id, so a write that may have been applied can be repeated.
const WITH_REQUEST_IDS: [&str; 4] = [
    "/portcullis.v1.Authenticators/",
    "/portcullis.v1.Bans/",
    "/portcullis.v1.RuleSets/",
    "/portcullis.v1.Users/",
];
/// Shorter waits are not reported.
const REPORTED_WAIT: Duration = Duration::from_secs(1);

type CallResult = Result<Response<Body>, Error>;

/// A channel that repeats a call if the response says when to retry.
#[derive(Clone)]
pub struct Retry {
    pub(super) channel: Channel,
    /// The time for all attempts of a call together.
    pub(super) timeout: Duration,
    /// Gets the reason if a call waits. `None`: calls are sent once.
    pub(super) on_wait: Option<fn(&str)>,
}

impl Service<Request<Body>> for Retry {
    type Response = Response<Body>;
    type Error = Error;
    type Future = Either<<Channel as Service<Request<Body>>>::Future, Pin<Box<dyn Future<Output = CallResult> + Send>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.channel.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match self.on_wait {
            Some(on_wait) if !CLIENT_STREAMS.contains(&request.uri().path()) => {
                // `poll_ready` has prepared this channel and not its clone, so the call takes the original.
                let clone = self.channel.clone();
                let ready = std::mem::replace(&mut self.channel, clone);
                Either::Right(Box::pin(send(ready, request, self.timeout, on_wait)))
            }
            _ => Either::Left(self.channel.call(request)),
        }
    }
}

/// Repeats a call until its response is final. At the deadline, the result is the last response, which explains the wait, or an
/// error that says that a write may have been applied.
async fn send(mut channel: Channel, request: Request<Body>, timeout: Duration, on_wait: fn(&str)) -> CallResult {
    let began = Instant::now();
    let (head, body) = request.into_parts();
    let body = match body.collect().await {
        Ok(body) => body.to_bytes(),
        Err(status) => return Ok(status.into_http()),
    };
    let mut send = async || {
        poll_fn(|cx| channel.poll_ready(cx)).await?;
        let body = Body::new(Full::new(body.clone()));
        channel.call(Request::from_parts(head.clone(), body)).await
    };
    let mut response = send().await?;
    let mut is_reported = false;
    let mut may_be_applied = false;
    while let Some(RetryAdvice { pause, why }) = retry_after(&response, head.uri.path()) {
        let waited = began.elapsed() + pause;
        if waited >= timeout {
            return Ok(if may_be_applied { no_response() } else { response });
        }
        may_be_applied |= is_outcome_unknown(&response);
        if !is_reported && waited >= REPORTED_WAIT {
            on_wait(&why);
            is_reported = true;
        }
        wait(pause).await;
        match timeout_at(began + timeout, send()).await {
            Ok(repeated) => response = repeated?,
            Err(_elapsed) => return Ok(no_response()),
        }
    }
    Ok(response)
}

fn no_response() -> Response<Body> {
    Status::deadline_exceeded("no answer before the deadline; a write may have been applied").into_http()
}

#[expect(clippy::disallowed_methods, reason = "backoff: the response says how long to wait")]
async fn wait(pause: Duration) {
    tokio::time::sleep(pause).await;
}

/// When to repeat a call, and why.
struct RetryAdvice {
    pause: Duration,
    why: String,
}

/// Returns `None` if the response is final.
fn retry_after(response: &Response<Body>, path: &str) -> Option<RetryAdvice> {
    let status = Status::from_header_map(response.headers())?;
    let details = status.get_error_details();
    let pause = details.retry_info()?.retry_delay?;
    let has_request_id = WITH_REQUEST_IDS.iter().any(|service| path.starts_with(service));
    if is_outcome_unknown(response) && !has_request_id {
        return None;
    }
    let why = status.message().to_owned();
    Some(RetryAdvice { pause, why })
}

/// Whether the node does not know if it applied the write.
fn is_outcome_unknown(response: &Response<Body>) -> bool {
    let details = Status::from_header_map(response.headers()).map(|status| status.get_error_details());
    let info = details.as_ref().and_then(|details| details.error_info());
    info.is_some_and(|info| info.metadata.contains_key("outcome"))
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;
    use std::sync::Mutex;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Duration;

    use http::Response;
    use prost_reflect::DescriptorPool;
    use tokio::net::TcpListener;
    use tokio_stream::{Empty, empty};
    use tonic::body::Body;
    use tonic::transport::server::TcpIncoming;
    use tonic::{Code, Request, Status, Streaming};
    use tonic_types::{ErrorDetails, StatusExt as _};

    use super::{CLIENT_STREAMS, REPORTED_WAIT, retry_after};
    use crate::pb::DESCRIPTORS;
    use crate::pb::v1::login_server::{Login, LoginServer};
    use crate::pb::v1::{
        AuthenticateRequest, AuthenticateResponse, AuthorizeRequest, AuthorizeResponse, ExplainResponse,
    };
    use crate::{Client, Connection};

    const TIMEOUT: Duration = Duration::from_secs(60);

    fn not_ready(pause: Duration, metadata: &[(&str, &str)]) -> Status {
        let mut details = ErrorDetails::new();
        let metadata = metadata.iter().map(|(key, value)| ((*key).into(), (*value).into()));
        details.set_error_info("NOT_READY", "portcullis", metadata.collect::<HashMap<_, _>>());
        details.set_retry_info(Some(pause));
        Status::with_error_details(Code::Unavailable, "the node is starting", details)
    }

    /// Refuses its first login.
    struct StartingNode {
        is_ready: AtomicBool,
        pause: Duration,
        /// Whether it answers the second login.
        answers: bool,
    }

    #[tonic::async_trait]
    impl Login for StartingNode {
        type WatchRevocationsStream = futures_util::stream::Empty<Result<crate::pb::v1::Revocations, Status>>;

        async fn watch_revocations(
            &self,
            _: Request<crate::pb::v1::WatchRevocationsRequest>,
        ) -> Result<tonic::Response<Self::WatchRevocationsStream>, Status> {
            Err(Status::unimplemented(""))
        }

        async fn check_clients(
            &self,
            _: Request<crate::pb::v1::CheckClientsRequest>,
        ) -> Result<tonic::Response<crate::pb::v1::CheckClientsResponse>, Status> {
            Err(Status::unimplemented(""))
        }

        type AuthenticateStreamStream = Empty<Result<AuthenticateResponse, Status>>;

        async fn authenticate(
            &self,
            request: Request<AuthenticateRequest>,
        ) -> Result<tonic::Response<AuthenticateResponse>, Status> {
            if !self.is_ready.swap(true, Ordering::Relaxed) {
                return Err(not_ready(self.pause, &[]));
            }
            if !self.answers {
                return std::future::pending().await;
            }
            let id = request.into_inner().id;
            Ok(tonic::Response::new(AuthenticateResponse {
                id,
                ..Default::default()
            }))
        }

        async fn authenticate_stream(
            &self,
            _request: Request<Streaming<AuthenticateRequest>>,
        ) -> Result<tonic::Response<Self::AuthenticateStreamStream>, Status> {
            Ok(tonic::Response::new(empty()))
        }

        type AuthorizeStreamStream = Empty<Result<AuthorizeResponse, Status>>;

        async fn authorize(
            &self,
            _request: Request<AuthorizeRequest>,
        ) -> Result<tonic::Response<AuthorizeResponse>, Status> {
            Err(Status::unimplemented(""))
        }

        async fn authorize_stream(
            &self,
            _request: Request<Streaming<AuthorizeRequest>>,
        ) -> Result<tonic::Response<Self::AuthorizeStreamStream>, Status> {
            Err(Status::unimplemented(""))
        }

        async fn explain(
            &self,
            _request: Request<AuthenticateRequest>,
        ) -> Result<tonic::Response<ExplainResponse>, Status> {
            Err(Status::unimplemented(""))
        }
    }

    /// Logs in to a node that refuses the first login and requests this pause.
    async fn log_in(pause: Duration, on_wait: Option<fn(&str)>) -> Result<u64, Status> {
        log_in_at(pause, true, TIMEOUT, on_wait).await
    }

    async fn log_in_at(
        pause: Duration,
        answers: bool,
        timeout: Duration,
        on_wait: Option<fn(&str)>,
    ) -> Result<u64, Status> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connection = Connection {
            endpoints: vec![format!("http://{}", listener.local_addr().unwrap())],
            timeout,
            on_wait,
            ..Connection::default()
        };
        let node = StartingNode {
            is_ready: AtomicBool::new(false),
            pause,
            answers,
        };
        let server = tonic::transport::Server::builder().add_service(LoginServer::new(node));
        tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
        let client = Client::connect(&connection).await.unwrap();
        let request = AuthenticateRequest {
            id: 7,
            ..Default::default()
        };
        Ok(client.login().authenticate(request).await?.into_inner().id)
    }

    #[tokio::test]
    async fn a_call_is_retried_until_the_node_is_ready_and_the_reason_is_reported() {
        static REASON: Mutex<String> = Mutex::new(String::new());
        let id = log_in(REPORTED_WAIT, Some(|why| *REASON.lock().unwrap() = why.to_owned())).await;
        assert_eq!(id.unwrap(), 7);
        assert_eq!(*REASON.lock().unwrap(), "the node is starting");
    }

    #[tokio::test]
    async fn without_time_for_a_retry_the_answer_of_the_node_is_final() {
        let too_late = log_in(TIMEOUT, Some(|_| {})).await;
        let sent_once = log_in(Duration::ZERO, None).await;
        for answer in [too_late, sent_once] {
            assert_eq!(answer.unwrap_err().message(), "the node is starting");
        }
    }

    #[tokio::test]
    async fn a_retry_without_an_answer_reports_that_the_write_may_have_been_applied() {
        let answer = log_in_at(Duration::from_millis(100), false, Duration::from_secs(3), Some(|_| {})).await;
        let status = answer.unwrap_err();
        assert_eq!(status.code(), Code::DeadlineExceeded);
        assert!(status.message().contains("may have been applied"), "{status:?}");
    }

    #[test]
    fn a_write_that_may_have_been_applied_is_repeated_only_with_a_request_id() {
        let can_repeat = |status: Status, path| {
            let response: Response<Body> = status.into_http();
            retry_after(&response, path).is_some()
        };
        let unknown = || not_ready(REPORTED_WAIT, &[("outcome", "unknown")]);
        assert!(can_repeat(unknown(), "/portcullis.v1.Users/Create"));
        assert!(!can_repeat(unknown(), "/portcullis.v1.Nodes/InitCluster"));
        assert!(can_repeat(
            not_ready(REPORTED_WAIT, &[]),
            "/portcullis.v1.Nodes/InitCluster"
        ));
        assert!(!can_repeat(Status::not_found(""), "/portcullis.v1.Users/Get"));
    }

    #[test]
    fn all_methods_with_a_stream_as_request_are_listed() {
        let pool = DescriptorPool::decode(DESCRIPTORS).unwrap();
        let services = pool
            .services()
            .filter(|service| service.full_name().starts_with("portcullis.v1."));
        let methods = services.flat_map(|service| service.methods().collect::<Vec<_>>());
        let mut streams: Vec<_> = methods
            .filter(|method| method.is_client_streaming())
            .map(|method| format!("/{}/{}", method.parent_service().full_name(), method.name()))
            .collect();
        streams.sort();
        assert_eq!(streams, CLIENT_STREAMS);
    }
}
