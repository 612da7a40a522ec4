//! Tests of the HTTP port with and without TLS.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::routing::{get, post};
use axum::{Extension, Router};
use futures_util::StreamExt as _;
use parking_lot::Mutex;
use rcgen::{CertifiedKey, generate_simple_self_signed};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

use super::{ConnectionEnd, HttpSettings, IsTls, Port, PortLimits, PortRoutes};
use crate::net::{Connections, TlsSettings, listen};

const PATIENCE: Duration = Duration::from_secs(20);

struct TestServer {
    address: SocketAddr,
    shutdown: CancellationToken,
    task: JoinHandle<std::io::Result<()>>,
}

impl TestServer {
    async fn start(settings: HttpSettings, routes: Router) -> Self {
        Self::with_limits(settings, routes, |_| {}).await
    }

    /// A server with `/healthz` for monitoring, and changed limits.
    async fn with_limits(settings: HttpSettings, routes: Router, change: impl FnOnce(&mut PortLimits)) -> Self {
        let listener = listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let shutdown = CancellationToken::new();
        let monitoring = Router::new().route("/healthz", get(async || "ok"));
        let mut port = Port::http(&settings, listener, monitoring.clone().merge(routes), monitoring);
        change(&mut port.limits);
        let server = port.serve(Connections::up_to(1000), shutdown.clone()).unwrap();
        let task = tokio::spawn(server);
        Self {
            address,
            shutdown,
            task,
        }
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }
}

/// A route that responds with the client's address and whether it uses TLS.
fn client_route() -> Router {
    let client = async |ConnectInfo(peer): ConnectInfo<SocketAddr>, Extension(IsTls(tls)): Extension<IsTls>| {
        format!("{peer} {tls}")
    };
    Router::new().route("/client", get(client))
}

/// Moves the clock of the server and its client forward.
async fn pass_time(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

/// Reads until the connection closes.
async fn read_to_end(stream: &mut TcpStream) -> String {
    let mut response = Vec::new();
    // A reset is an end too.
    let _end = timeout(PATIENCE, stream.read_to_end(&mut response))
        .await
        .expect("the connection stays open");
    String::from_utf8(response).unwrap()
}

fn certificate(folder: &Path) -> (TlsSettings, reqwest::Certificate) {
    let CertifiedKey { cert, signing_key } = generate_simple_self_signed(vec!["127.0.0.1".into()]).unwrap();
    let cert_file = folder.join("cert.pem");
    let key_file = folder.join("key.pem");
    std::fs::write(&cert_file, cert.pem()).unwrap();
    std::fs::write(&key_file, signing_key.serialize_pem()).unwrap();
    let tls = TlsSettings {
        cert: cert_file,
        key: key_file,
        ..TlsSettings::default()
    };
    (tls, reqwest::Certificate::from_pem(cert.pem().as_bytes()).unwrap())
}

#[tokio::test]
async fn a_client_chooses_the_http_version_and_routes_know_its_address_and_tls() {
    let folder = tempfile::tempdir().unwrap();
    let (tls, trusted) = certificate(folder.path());
    let settings = HttpSettings {
        tls,
        ..HttpSettings::default()
    };
    let server = TestServer::start(settings, client_route()).await;
    let url = format!("https://{}/client", server.address);
    let client = || reqwest::Client::builder().tls_certs_only([trusted.clone()]);
    for (client, version) in [
        (client(), reqwest::Version::HTTP_2),
        (client().http1_only(), reqwest::Version::HTTP_11),
    ] {
        let response = client.build().unwrap().get(&url).send().await.unwrap();
        assert_eq!(response.version(), version);
        let text = response.text().await.unwrap();
        assert!(text.starts_with("127.0.0.1:") && text.ends_with(" true"), "{text}");
    }
}

#[tokio::test]
async fn an_endless_response_ends_with_the_maximum_age_of_its_connection() {
    let (begun, mut arrived) = tokio::sync::mpsc::channel(1);
    let endless = async move |Extension(end): Extension<ConnectionEnd>| {
        begun.send(()).await.unwrap();
        end.0.cancelled().await;
        "ended"
    };
    let routes = Router::new().route("/endless", get(endless));
    let age = Duration::from_secs(3600);
    let server = TestServer::with_limits(HttpSettings::default(), routes, |limits| limits.max_age = age).await;
    let mut stream = server.connect().await;
    stream
        .write_all(b"GET /endless HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .await
        .unwrap();
    arrived.recv().await.unwrap();
    pass_time(age).await;
    assert!(read_to_end(&mut stream).await.ends_with("ended"));
}

#[tokio::test]
async fn routes_know_that_a_connection_has_no_tls() {
    let server = TestServer::start(HttpSettings::default(), client_route()).await;
    let mut stream = server.connect().await;
    let client = stream.local_addr().unwrap();
    let request = b"GET /client HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let response = read_to_end(&mut stream).await;
    assert!(response.ends_with(&format!("{client} false")), "{response}");
    assert!(response.contains("content-length: "), "{response}");
}

#[tokio::test]
async fn a_connection_without_a_complete_request_head_is_closed() {
    let folder = tempfile::tempdir().unwrap();
    let settings = HttpSettings {
        head_timeout_ms: 100,
        ..HttpSettings::default()
    };
    let plain = TestServer::start(settings.clone(), client_route()).await;
    let tls = HttpSettings {
        tls: certificate(folder.path()).0,
        ..settings
    };
    let short = |limits: &mut PortLimits| limits.handshake_timeout = Duration::from_millis(100);
    let encrypted = TestServer::with_limits(tls, client_route(), short).await;
    for (server, sent) in [
        (&plain, ""),
        (&plain, "GET /client HTTP/1.1\r\nHost: "),
        (&plain, "GET /client HTTP/1.1\r\nHost: localhost\r\n\r\nGET"),
        (&encrypted, ""),
    ] {
        let mut stream = server.connect().await;
        stream.write_all(sent.as_bytes()).await.unwrap();
        read_to_end(&mut stream).await;
    }
}

#[tokio::test]
async fn a_response_may_take_longer_than_a_request_head() {
    let (pieces, stream) = tokio::sync::mpsc::channel::<Result<&str, std::io::Error>>(1);
    let stream = Arc::new(Mutex::new(Some(ReceiverStream::new(stream))));
    let events = async move || Body::from_stream(stream.lock().take().unwrap());
    let server = TestServer::start(HttpSettings::default(), Router::new().route("/events", get(events))).await;
    let mut client = server.connect().await;
    client
        .write_all(b"GET /events HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .await
        .unwrap();
    let mut head = vec![0; 1024];
    timeout(PATIENCE, client.read(&mut head)).await.unwrap().unwrap();
    pass_time(Duration::from_secs(60)).await;
    let early = timeout(Duration::from_millis(300), client.read_u8()).await;
    assert!(early.is_err(), "the response was cut off");
    pieces.send(Ok("at last")).await.unwrap();
    drop(pieces);
    let response = read_to_end(&mut client).await;
    assert!(response.contains("at last"), "{response}");
}

#[tokio::test]
async fn a_head_that_is_too_large_is_refused() {
    let server = TestServer::start(HttpSettings::default(), client_route()).await;
    let mut stream = server.connect().await;
    let request = format!(
        "GET /client HTTP/1.1\r\nHost: localhost\r\nCookie: {}\r\n\r\n",
        "c".repeat(20_000)
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let response = read_to_end(&mut stream).await;
    assert!(response.starts_with("HTTP/1.1 431 "), "{response}");
}

/// Sends a request and returns the response.
async fn send(server: &TestServer, request: &str) -> String {
    let mut stream = server.connect().await;
    stream.write_all(request.as_bytes()).await.unwrap();
    read_to_end(&mut stream).await
}

#[tokio::test]
async fn health_checks_are_answered_while_slow_requests_fill_the_port() {
    let settings = HttpSettings {
        max_connections: 2,
        ..HttpSettings::default()
    };
    let (begun, mut arrived) = tokio::sync::mpsc::channel(2);
    let read = async move |body: Body| {
        begun.send(()).await.unwrap();
        axum::body::to_bytes(body, usize::MAX)
            .await
            .map(drop)
            .unwrap_or_default();
    };
    let server = TestServer::start(settings, client_route().route("/slow", post(read))).await;
    let mut slow = Vec::new();
    for _ in 0..2 {
        let mut stream = server.connect().await;
        let head = "POST /slow HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n1";
        stream.write_all(head.as_bytes()).await.unwrap();
        arrived.recv().await.unwrap();
        slow.push(stream);
    }
    // More than the connections reserved for monitoring. They send nothing.
    for _ in 0..40 {
        slow.push(server.connect().await);
    }
    for _ in 0..3 {
        let response = send(&server, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n").await;
        assert!(
            response.starts_with("HTTP/1.1 200 ") && response.ends_with("ok"),
            "{response}"
        );
    }
    let refused = send(&server, "GET /client HTTP/1.1\r\nHost: localhost\r\n\r\n").await;
    assert!(refused.starts_with("HTTP/1.1 503 "), "{refused}");
}

#[tokio::test]
async fn a_stalled_request_body_gets_408() {
    let read = async |form: String| form;
    let short = |limits: &mut PortLimits| limits.max_body_pause = Some(Duration::from_millis(100));
    let server =
        TestServer::with_limits(HttpSettings::default(), Router::new().route("/form", post(read)), short).await;
    let request = "POST /form HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\nConnection: close\r\n\r\n";
    let response = send(&server, &format!("{request}abc")).await;
    assert!(response.ends_with("abc"), "{response}");
    let response = send(&server, &format!("{request}ab")).await;
    assert!(response.starts_with("HTTP/1.1 408 "), "{response}");
}

fn grpc(limits: &mut PortLimits) {
    *limits = PortLimits::GRPC;
}

#[tokio::test]
async fn a_client_without_the_preface_of_http_2_is_closed() {
    let grpc = |limits: &mut PortLimits| {
        grpc(limits);
        limits.handshake_timeout = Duration::from_millis(100);
    };
    let server = TestServer::with_limits(HttpSettings::default(), client_route(), grpc).await;
    for sent in ["", "PRI * HTTP/2.0\r\n"] {
        let mut stream = server.connect().await;
        stream.write_all(sent.as_bytes()).await.unwrap();
        read_to_end(&mut stream).await;
    }
}

#[tokio::test]
async fn a_call_ends_at_its_grpc_deadline_with_a_status_that_no_proxy_takes_for_success() {
    let never = Router::new().route("/never", get(async || std::future::pending::<()>().await));
    let server = TestServer::start(HttpSettings::default(), never).await;
    let request = "GET /never HTTP/1.1\r\nHost: localhost\r\ngrpc-timeout: 50m\r\nConnection: close\r\n\r\n";
    let response = send(&server, request).await;
    assert!(
        response.starts_with("HTTP/1.1 504") && response.contains("grpc-status: 4"),
        "{response}"
    );
}

#[tokio::test]
async fn a_response_to_head_has_no_body_in_http_2() {
    let listener = listen("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let port = Port {
        routes: PortRoutes::new(|_| async { http::Response::new(Body::from("text")) }),
        limits: PortLimits::adapters(1, PATIENCE),
        ..Port::http(&HttpSettings::default(), listener, Router::new(), Router::new())
    };
    tokio::spawn(port.serve(Connections::up_to(1), CancellationToken::new()).unwrap());
    let client = reqwest::Client::builder().http2_prior_knowledge().build().unwrap();
    for (request, body) in [(client.head(&url), ""), (client.get(&url), "text")] {
        assert_eq!(request.send().await.unwrap().text().await.unwrap(), body);
    }
}

#[tokio::test]
async fn a_burst_of_small_messages_waits_until_it_is_read() {
    const MESSAGES: usize = 20_000;
    let sent = Arc::new(AtomicUsize::new(0));
    let reading = Arc::new(Notify::new());
    let read = {
        let reading = Arc::clone(&reading);
        async move |body: Body| {
            reading.notified().await;
            let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
            body.len().to_string()
        }
    };
    let routes = client_route().route("/burst", post(read));
    let server = TestServer::with_limits(HttpSettings::default(), routes, grpc).await;
    let client = reqwest::Client::builder().http2_prior_knowledge().build().unwrap();
    let url = format!("http://{}", server.address);
    let count = Arc::clone(&sent);
    // Each message has its own frame.
    let messages = futures_util::stream::iter(0..MESSAGES).map(move |_| {
        count.fetch_add(1, Ordering::Relaxed);
        Ok::<_, std::io::Error>("a small message")
    });
    let burst = client
        .post(format!("{url}/burst"))
        .body(reqwest::Body::wrap_stream(messages));
    let burst = tokio::spawn(burst.send());
    // The flow-control window is full, and the connection still works.
    while sent.load(Ordering::Relaxed) < 4000 {
        tokio::task::yield_now().await;
    }
    for _ in 0..10 {
        let response = client.get(format!("{url}/client")).send().await.unwrap();
        assert_eq!(response.status(), 200);
    }
    assert!(sent.load(Ordering::Relaxed) < MESSAGES);
    reading.notify_one();
    let response = timeout(PATIENCE, burst).await.unwrap().unwrap().unwrap();
    assert_eq!(
        response.text().await.unwrap(),
        (MESSAGES * "a small message".len()).to_string()
    );
}

#[tokio::test]
async fn requests_in_progress_are_finished_at_shutdown() {
    let (begun, mut arrived) = tokio::sync::mpsc::channel(1);
    let finish = CancellationToken::new();
    let finished = finish.clone();
    let slow = async move || {
        begun.send(()).await.unwrap();
        finished.cancelled().await;
        "finished"
    };
    let server = TestServer::start(HttpSettings::default(), Router::new().route("/slow", get(slow))).await;
    let mut busy = server.connect().await;
    let mut idle = server.connect().await;
    busy.write_all(b"GET /slow HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .await
        .unwrap();
    arrived.recv().await.unwrap();
    server.shutdown.cancel();
    read_to_end(&mut idle).await;
    finish.cancel();
    let response = read_to_end(&mut busy).await;
    assert!(response.ends_with("finished"), "{response}");
    timeout(PATIENCE, server.task).await.unwrap().unwrap().unwrap();
    assert!(TcpStream::connect(server.address).await.is_err());
}

/// Sends requests that are cancelled at once, and then one that is not. Returns whether that one gets a response.
/// All frames arrive together, as at a node that was paused.
async fn answers_after_cancelled_calls(count: u32) -> bool {
    const HEADERS: u8 = 1;
    const RST_STREAM: u8 = 3;
    const SETTINGS: u8 = 4;
    const END_STREAM_AND_HEADERS: u8 = 5;
    const CANCEL: [u8; 4] = [0, 0, 0, 8];
    // `GET http://a/`, compressed with the static table of HPACK.
    const REQUEST: [u8; 6] = [0x82, 0x86, 0x84, 0x01, 0x01, b'a'];
    let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
        [
            &[0, 0, payload.len() as u8, kind, flags][..],
            &stream.to_be_bytes(),
            payload,
        ]
        .concat()
    };
    let mut frames = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    frames.extend(frame(SETTINGS, 0, 0, &[]));
    let last = 2 * count + 1;
    for stream in (1..last).step_by(2) {
        frames.extend(frame(HEADERS, END_STREAM_AND_HEADERS, stream, &REQUEST));
        frames.extend(frame(RST_STREAM, 0, stream, &CANCEL));
    }
    frames.extend(frame(HEADERS, END_STREAM_AND_HEADERS, last, &REQUEST));

    let as_api = |limits: &mut PortLimits| *limits = PortLimits::GRPC;
    let server = TestServer::with_limits(HttpSettings::default(), Router::new(), as_api).await;
    let mut connection = server.connect().await;
    let response = async {
        connection.write_all(&frames).await?;
        loop {
            let [length @ .., kind] = connection.read_u32().await?.to_be_bytes();
            let _flags = connection.read_u8().await?;
            if connection.read_u32().await? == last && kind == HEADERS {
                return std::io::Result::Ok(());
            }
            let length = length.iter().fold(0, |sum, byte| sum * 256 + usize::from(*byte));
            connection.read_exact(&mut vec![0; length]).await?;
        }
    };
    timeout(PATIENCE, response).await.unwrap().is_ok()
}

#[tokio::test]
async fn a_thousand_cancelled_calls_keep_the_connection_and_a_flood_ends_it() {
    assert!(answers_after_cancelled_calls(1000).await);
    assert!(!answers_after_cancelled_calls(100_000).await);
}
