//! The client against scripted nodes. `cluster-tests` has the same with real ones.

use std::collections::HashMap;
use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use parking_lot::Mutex;
use prost::Message;
use tokio::net::TcpListener;
use tonic::body::Body;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Code, Status};
use tonic_health::pb::HealthCheckResponse;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_types::{ErrorDetails, StatusExt as _};

use super::attempt::PREFIX_BYTES;
use super::call::REPORTED_WAIT;
use crate::pb::v1;
use crate::{Client, ClientError, Connection, MinRevision, REVISION_HEADER};

#[derive(Clone, Copy, PartialEq)]
enum Behaviour {
    Works,
    HasRevision(u64),
    LacksQuorum,
    Undecided,
    RefusesOnce,
    LosesOutcome,
    Frozen,
    /// Sends the head of a response, and nothing more.
    Stalls,
}
use Behaviour::{Frozen, HasRevision, LacksQuorum, LosesOutcome, RefusesOnce, Stalls, Undecided, Works};

struct ScriptedNode {
    url: String,
    behaviour: Mutex<Behaviour>,
    /// All requests but the health checks.
    requests: Mutex<Vec<Request<Bytes>>>,
}

impl ScriptedNode {
    async fn start(behaviour: Behaviour) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node = Arc::new(Self {
            url: format!("http://{}", listener.local_addr().unwrap()),
            behaviour: Mutex::new(behaviour),
            requests: Mutex::default(),
        });
        let served = Arc::clone(&node);
        let service = tower::service_fn(move |request| Arc::clone(&served).respond(request));
        tokio::spawn(Server::builder().serve_with_incoming(service, TcpIncoming::from(listener)));
        node
    }

    async fn respond(self: Arc<Self>, request: Request<Body>) -> Result<Response<Body>, Infallible> {
        let behaviour = *self.behaviour.lock();
        let (head, body) = request.into_parts();
        let fields = body.collect().await.unwrap().to_bytes().slice(PREFIX_BYTES..);
        let is_check = head.uri.path().starts_with("/grpc.health.");
        if !is_check {
            self.requests.lock().push(Request::from_parts(head, fields));
        }
        let health = |status: ServingStatus| response(&HealthCheckResponse { status: status.into() });
        Ok(match behaviour {
            Frozen => pending().await,
            LacksQuorum if is_check => health(ServingStatus::NotServing),
            _ if is_check => health(ServingStatus::Serving),
            Works | LacksQuorum => response(&()),
            HasRevision(revision) => {
                let mut response = response(&());
                response.headers_mut().insert(&REVISION_HEADER, revision.into());
                response
            }
            Undecided => response(&v1::AuthenticateResponse {
                undecided: true,
                ..Default::default()
            }),
            RefusesOnce => {
                self.set(Works);
                refusal(HashMap::new())
            }
            LosesOutcome => refusal([("outcome".into(), "unknown".into())].into()),
            Stalls => Response::new(Body::new(StreamBody::new(stream::pending::<
                Result<Frame<Bytes>, Status>,
            >()))),
        })
    }

    fn set(&self, behaviour: Behaviour) {
        *self.behaviour.lock() = behaviour;
    }

    fn calls(&self) -> usize {
        self.requests.lock().len()
    }

    fn last_request_id(&self) -> String {
        let fields = self.requests.lock().last().unwrap().body().clone();
        v1::CreateUserRequest::decode(fields).unwrap().request_id
    }
}

fn response(message: &impl Message) -> Response<Body> {
    let data = [&[0, 0, 0, 0, message.encoded_len() as u8][..], &message.encode_to_vec()].concat();
    let trailers = HeaderMap::from_iter([(Status::GRPC_STATUS, 0.into())]);
    let frames = stream::iter([Frame::data(Bytes::from(data)), Frame::trailers(trailers)]);
    Response::new(Body::new(StreamBody::new(frames.map(Ok::<_, Status>))))
}

fn refusal(metadata: HashMap<String, String>) -> Response<Body> {
    let mut details = ErrorDetails::with_error_info("NO_QUORUM", "portcullis", metadata);
    details.set_retry_info(Some(REPORTED_WAIT));
    Status::with_error_details(Code::Unavailable, "no quorum", details).into_http()
}

fn connection(urls: &[&String]) -> Connection {
    Connection {
        endpoints: urls.iter().copied().cloned().collect(),
        timeout: Duration::from_secs(20),
        ..Connection::default()
    }
}

async fn pair(first: Behaviour, second: Behaviour) -> (Client, Arc<ScriptedNode>, Arc<ScriptedNode>) {
    let first = ScriptedNode::start(first).await;
    let second = ScriptedNode::start(second).await;
    (
        Client::connect(&connection(&[&first.url, &second.url])).await.unwrap(),
        first,
        second,
    )
}

async fn log_in(client: &Client) -> Result<v1::AuthenticateResponse, Status> {
    Ok(client
        .login()
        .authenticate(v1::AuthenticateRequest::default())
        .await?
        .into_inner())
}

async fn create(client: &Client, request_id: &str) -> Result<(), Status> {
    let request = v1::CreateUserRequest {
        request_id: request_id.into(),
        ..Default::default()
    };
    client.users().create(request).await.map(drop)
}

fn within_two_seconds<T: Default>() -> tonic::Request<T> {
    let mut request = tonic::Request::new(T::default());
    request.set_timeout(Duration::from_secs(2));
    request
}

#[tokio::test]
async fn the_first_node_with_a_quorum_is_used_and_else_the_first_that_answers() {
    for (one, other, calls) in [
        (Works, Works, [1, 0]),
        (LacksQuorum, Works, [0, 1]),
        (LacksQuorum, LacksQuorum, [1, 0]),
    ] {
        let (client, first, second) = pair(one, other).await;
        log_in(&client).await.unwrap();
        assert_eq!([first.calls(), second.calls()], calls);
        let site = Client::connect_as_site(&connection(&[&first.url, &second.url])).await;
        assert_eq!(site.unwrap().endpoint(), client.endpoint());
    }
}

#[tokio::test]
async fn a_closed_port_and_a_hanging_handshake_are_passed_over() {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let closed = format!("http://{}", socket.local_addr().unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hanging = format!("https://{}", listener.local_addr().unwrap());
    let node = ScriptedNode::start(Works).await;
    let authority = rcgen::generate_simple_self_signed([]).unwrap();
    let mut connection = Connection {
        ca_pem: Some(authority.cert.pem().into()),
        ..connection(&[&hanging, &closed, &node.url])
    };
    log_in(&Client::connect(&connection).await.unwrap()).await.unwrap();

    connection.timeout = Duration::from_millis(100);
    for last in [closed, hanging] {
        connection.endpoints.pop();
        let error = Client::connect(&connection).await.err().unwrap();
        assert!(
            matches!(&error, ClientError::Unreachable { endpoint, .. } if *endpoint == last),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_mistake_in_a_later_endpoint_does_not_stop_the_client() {
    let node = ScriptedNode::start(Works).await;
    let client = Client::connect(&connection(&[&node.url, &"no url".to_owned()])).await;
    log_in(&client.unwrap()).await.unwrap();
}

#[tokio::test]
async fn a_write_leaves_a_frozen_node_with_the_same_request_id_and_a_stream_ends() {
    let (client, first, second) = pair(Stalls, Works).await;
    let logins = stream::iter([v1::AuthenticateRequest::default()]);
    let mut responses = client.login().authenticate_stream(logins).await.unwrap().into_inner();
    first.set(Frozen);
    create(&client, "").await.unwrap();
    assert_ne!(first.last_request_id(), "");
    assert_eq!(first.last_request_id(), second.last_request_id());
    assert_eq!(responses.message().await.unwrap(), None);
    create(&client, "mine").await.unwrap();
    assert_eq!((first.calls(), &*second.last_request_id()), (2, "mine"));
}

#[tokio::test]
async fn a_write_without_a_request_id_moves_on_only_if_it_was_not_executed() {
    for (behaviour, is_repeated) in [(RefusesOnce, true), (LosesOutcome, false)] {
        let (client, _, second) = pair(behaviour, Works).await;
        let result = client
            .nodes()
            .rotate_root_key(v1::RotateRootKeyRequest::default())
            .await;
        assert_eq!(
            (result.is_ok(), second.calls()),
            (is_repeated, usize::from(is_repeated))
        );
    }
}

#[tokio::test]
async fn an_undecided_login_is_returned_only_if_no_node_decides() {
    let (client, first, second) = pair(Undecided, Works).await;
    for _ in 0..2 {
        assert!(!log_in(&client).await.unwrap().undecided);
    }
    assert_eq!(first.calls(), 1);
    second.set(Undecided);
    assert!(log_in(&client).await.unwrap().undecided);
    assert_eq!([first.calls(), second.calls()], [2, 3]);
}

#[tokio::test]
async fn the_revision_of_a_write_is_passed_on_and_goes_back_after_a_restore() {
    let (client, node, _) = pair(Works, Works).await;
    for revision in [40, 7] {
        node.set(HasRevision(revision));
        create(&client, "").await.unwrap();
        log_in(&client).await.unwrap();
        let asked = MinRevision::of_request(node.requests.lock().last().unwrap().headers());
        assert_eq!(asked, Some(MinRevision::AtLeast(revision)));
    }
}

#[tokio::test]
async fn a_single_node_is_asked_again_only_with_on_wait() {
    static REASON: Mutex<String> = Mutex::new(String::new());
    let node = ScriptedNode::start(RefusesOnce).await;
    let mut connection = connection(&[&node.url]);
    let refused = log_in(&Client::connect(&connection).await.unwrap()).await;
    assert_eq!(
        refused.unwrap_err().get_details_error_info().unwrap().reason,
        "NO_QUORUM"
    );
    node.set(RefusesOnce);
    connection.on_wait = Some(|why| *REASON.lock() = why.to_owned());
    log_in(&Client::connect(&connection).await.unwrap()).await.unwrap();
    assert_eq!(*REASON.lock(), "no quorum");
}

#[tokio::test]
async fn at_its_deadline_only_a_write_says_that_it_may_have_been_applied() {
    let check = async |behaviour| {
        let (client, ..) = pair(behaviour, behaviour).await;
        let mut writer = client.users();
        let mut reader = client.users();
        let write = writer.create(within_two_seconds::<v1::CreateUserRequest>());
        let (write, read) = tokio::join!(write, reader.get(within_two_seconds::<v1::GetUserRequest>()));
        let write = write.unwrap_err();
        assert_eq!(write.code(), Code::DeadlineExceeded);
        assert!(write.message().contains("may have been applied"), "{write}");
        assert!(!read.unwrap_err().message().contains("applied"));
    };
    tokio::join!(check(Stalls), check(LosesOutcome));
}
