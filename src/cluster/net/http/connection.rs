//! Serves one connection and its requests.

use std::convert::Infallible;
use std::io;
use std::io::Cursor;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::response::IntoResponse as _;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::header::CONNECTION;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::GracefulConnection;
use portcullis_client::grpc_timeout;
use rustls::ServerConfig;
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::body::{BodyDeadline, with_deadline};
use super::executor::CallExecutor;
use super::forwarded::TrustedProxies;
use super::last_secret::LastSecret;
use super::port::PortLimits;
use super::routes::PortRoutes;
use crate::net::activity::{Activity, ConnectionTrust};
use crate::net::connections::Connections;
use crate::net::peer_tls::NodeKey;
use crate::net::tls::HTTP_2;

/// Length of the preface (RFC 9113, section 3.4).
const PREFACE_BYTES: usize = 24;
const PREFACE_START: &[u8] = b"PRI ";
/// Time for a closing connection after its last response.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
/// HTTP/2 keep-alive: interval of pings, and timeout for their response.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(20);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// The limit of reset streams, for each stream that the port offers. After a pause of the node, a client can have cancelled all its
/// calls and their retries. More resets are a flood, and end the connection.
const RESETS_PER_STREAM: usize = 2;
/// A low limit of streams does not make clients cancel less.
const MIN_RESETS: usize = 256;

/// Whether the request came over TLS. An extension of every request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IsTls(pub bool);

/// The SHA-256 of the client's certificate. An extension of requests if the client has proved that it has the private key.
#[derive(Clone, Copy, Debug)]
pub struct ClientCertificate(pub [u8; 32]);

/// Cancelled when a connection ends because of its age or a shutdown. An extension of every request. The connection
/// accepts no further requests, and endless responses must end.
#[derive(Clone, Debug, Default)]
pub struct ConnectionEnd(pub CancellationToken);

/// Returns the TLS configuration for a new connection.
pub(super) type CurrentTls = Arc<dyn Fn() -> Arc<ServerConfig> + Send + Sync>;

/// How the connections of a port are served. Cheap to clone.
#[derive(Clone)]
pub(super) struct ConnectionServer {
    routes: PortRoutes,
    http_1: http1::Builder,
    tls: Option<CurrentTls>,
    limits: PortLimits,
    proxies: TrustedProxies,
    is_reuse_ended: Arc<AtomicBool>,
    shutdown: CancellationToken,
}

/// How the server ends a connection.
#[derive(PartialEq, Eq)]
enum Closing {
    AtOnce,
    AfterLastResponse,
}

/// Data shared by all requests of a connection.
struct ConnectionContext {
    address: SocketAddr,
    activity: Arc<Activity>,
    end: ConnectionEnd,
    last_secret: LastSecret,
    certificate: Option<ClientCertificate>,
    /// The key of the calling node, on the peer port.
    node_key: Option<NodeKey>,
}

impl ConnectionServer {
    pub(super) fn new(
        limits: PortLimits,
        tls: Option<CurrentTls>,
        routes: PortRoutes,
        connections: &Connections,
        shutdown: CancellationToken,
    ) -> Self {
        let mut http_1 = http1::Builder::new();
        http_1.max_header_size(usize::try_from(limits.max_head_bytes).unwrap_or(usize::MAX));
        Self {
            routes,
            http_1,
            tls,
            limits,
            proxies: TrustedProxies::default(),
            is_reuse_ended: Arc::clone(&connections.is_reuse_ended),
            shutdown,
        }
    }

    /// The same server, which takes the address of a client from these proxies.
    pub(super) fn behind(self, proxies: TrustedProxies) -> Self {
        Self { proxies, ..self }
    }

    /// The settings for one connection.
    fn http_2(&self) -> http2::Builder<CallExecutor> {
        let limits = &self.limits;
        let executor = if limits.has_short_requests {
            CallExecutor::in_batches()
        } else {
            CallExecutor::TaskPerCall
        };
        let max_resets = MIN_RESETS.max(RESETS_PER_STREAM.saturating_mul(limits.max_streams as usize));
        let mut http_2 = http2::Builder::new(executor);
        http_2
            .timer(TokioTimer::new())
            .max_header_list_size(limits.max_head_bytes)
            .max_concurrent_streams(limits.max_streams)
            .initial_stream_window_size(limits.stream_window)
            .initial_connection_window_size(limits.connection_window)
            .keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .max_pending_accept_reset_streams(max_resets)
            .max_local_error_reset_streams(max_resets);
        http_2
    }

    /// The same server for other routes, and one request per connection.
    pub(super) fn for_one_request(&self, routes: PortRoutes) -> Self {
        let mut server = self.clone();
        server.routes = routes;
        server.http_1.keep_alive(false);
        server
    }

    /// Serves until the connection ends. Connection errors are common (scanners, aborted requests) and not logged.
    pub(super) async fn serve(&self, stream: TcpStream, address: SocketAddr, activity: Arc<Activity>) {
        let mut client = ConnectionContext {
            certificate: None,
            node_key: None,
            address,
            activity,
            end: ConnectionEnd::default(),
            last_secret: LastSecret::default(),
        };
        if let Err(error) = self.accept_tls(stream, &mut client).await {
            tracing::debug!(%address, %error, "connection failed");
        }
    }

    async fn accept_tls(&self, stream: TcpStream, client: &mut ConnectionContext) -> io::Result<()> {
        let deadline = Instant::now() + self.limits.handshake_timeout;
        let Some(tls) = &self.tls else {
            let is_http_2 = !self.limits.has_http_1;
            return self.serve_http(stream, client, is_http_2, deadline).await;
        };
        let stream = self
            .handshake(deadline, TlsAcceptor::from(tls()).accept(stream))
            .await?;
        let (_, session) = stream.get_ref();
        let certificate = session.peer_certificates().and_then(<[_]>::first);
        client.certificate = certificate.map(|der| ClientCertificate(Sha256::digest(der).into()));
        if self.limits.connections.is_reserved {
            client.node_key = NodeKey::of_peer(session);
        }
        let is_http_2 = !self.limits.has_http_1 || session.alpn_protocol() == Some(HTTP_2);
        self.serve_http(stream, client, is_http_2, deadline).await
    }

    /// Runs a step of the handshake. Fails at the deadline, or at shutdown.
    async fn handshake<T>(&self, deadline: Instant, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        tokio::select! {
            done = timeout_at(deadline, step) => done?,
            () = self.shutdown.cancelled() => Err(io::ErrorKind::ConnectionAborted.into()),
        }
    }

    async fn serve_http<S>(
        &self,
        stream: S,
        client: &ConnectionContext,
        is_http_2: bool,
        deadline: Instant,
    ) -> io::Result<()>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let service = service_fn(|request| self.respond(client, request));
        let first_bytes = if is_http_2 {
            // hyper has no deadline for the preface.
            PREFACE_BYTES
        } else if self.limits.detects_http_2 {
            PREFACE_START.len()
        } else {
            0
        };
        let (has_preface, stream) = self.handshake(deadline, peek(stream, first_bytes)).await?;
        let ended = if is_http_2 || has_preface {
            let connection = self.http_2().serve_connection(TokioIo::new(stream), service);
            self.run(connection, client).await
        } else {
            let connection = self.http_1.serve_connection(TokioIo::new(stream), service);
            self.run(connection, client).await
        };
        ended.map_err(io::Error::other)
    }

    /// Ends a connection that is idle or too old, or at shutdown. Requests in progress are finished first.
    async fn run<C: GracefulConnection>(&self, connection: C, client: &ConnectionContext) -> Result<(), C::Error> {
        let mut connection = pin!(connection);
        // This polls the timers and the shared token only when one of them wakes it, and not for each request.
        let mut end = FuturesUnordered::from_iter([self.time_to_close(client)]);
        tokio::select! {
            ended = &mut connection => return ended,
            closing = end.next() => if closing == Some(Closing::AtOnce) { return Ok(()) },
        }

        connection.as_mut().graceful_shutdown();
        client.end.0.cancel();
        let last_response = async {
            #[expect(clippy::disallowed_methods, reason = "a request may still be on its way")]
            sleep(CLOSE_TIMEOUT).await;
            client.activity.idle_for(CLOSE_TIMEOUT).await;
        };
        tokio::select! {
            ended = connection => ended,
            () = last_response => Ok(()),
        }
    }

    /// Waits until the connection has to end.
    #[expect(clippy::disallowed_methods, reason = "the limits of a connection are times")]
    async fn time_to_close(&self, client: &ConnectionContext) -> Closing {
        // The age varies by up to a fifth, so that clients do not reconnect at the same time.
        let jitter_per_mille = u32::from(client.address.port() % 200);
        let too_old = sleep(self.limits.max_age - self.limits.max_age / 1000 * jitter_per_mille);
        let stays_unused = async {
            loop {
                sleep(self.limits.handshake_timeout).await;
                if client.activity.is_unused() {
                    break;
                }
            }
        };
        let is_peer_port = client.node_key.is_some();
        tokio::select! {
            () = stays_unused, if is_peer_port => Closing::AtOnce,
            () = client.activity.idle_for(self.limits.idle_timeout) => Closing::AfterLastResponse,
            () = too_old => Closing::AfterLastResponse,
            () = self.shutdown.cancelled() => Closing::AfterLastResponse,
        }
    }

    /// Tells the routes about the connection of a request.
    fn describe_connection(&self, client: &ConnectionContext, request: &mut Request<Incoming>) {
        let address = self.proxies.client_of(client.address, request.headers());
        let extensions = request.extensions_mut();
        extensions.insert(ConnectInfo(address));
        extensions.insert(IsTls(self.tls.is_some()));
        extensions.insert(client.end.clone());
        if let Some(certificate) = client.certificate {
            extensions.insert(certificate);
        }
        if let Some(key) = client.node_key {
            extensions.insert(key);
            extensions.insert(ConnectionTrust(Arc::clone(&client.activity)));
        } else {
            extensions.insert(client.last_secret.clone());
        }
    }

    /// Passes a request to the routes. It is in progress until its response was sent.
    fn respond(
        &self,
        client: &ConnectionContext,
        mut request: Request<Incoming>,
    ) -> impl Future<Output = Result<Response<Body>, Infallible>> + use<> {
        let in_progress = client.activity.begin();
        let is_head = request.method() == Method::HEAD;
        let is_last = request.version() < Version::HTTP_2 && self.is_reuse_ended.load(Ordering::Relaxed);
        self.describe_connection(client, &mut request);

        let mut body_deadline = None;
        let request = if let Some(max_pause) = self.limits.max_body_pause {
            let deadline = BodyDeadline::default();
            body_deadline = Some(deadline.clone());
            request.extensions_mut().insert(deadline.clone());
            request.map(|body| Body::new(with_deadline(body, max_pause, deadline)))
        } else {
            request.map(Body::new)
        };

        let call_timeout = grpc_timeout(request.headers());
        // gRPC reports errors with status 200, which a proxy takes for "allow". Its visitors can send any header.
        let timeout_status = if self.limits.has_http_1 {
            StatusCode::GATEWAY_TIMEOUT
        } else {
            StatusCode::OK
        };
        let response = self.routes.respond(request);
        async move {
            let in_time = match call_timeout {
                Some(limit) => timeout(limit, response).await,
                None => Ok(response.await),
            };
            let mut response = match in_time {
                Ok(response) => response,
                // The client may have disconnected without notice.
                Err(_) => {
                    let error = Status::deadline_exceeded("the call's deadline has passed");
                    (timeout_status, error.into_http::<Body>()).into_response()
                }
            };
            if body_deadline.is_some_and(|deadline| deadline.is_missed()) {
                response = (StatusCode::REQUEST_TIMEOUT, "The request took too long to arrive.\n").into_response();
            }
            if is_last {
                response
                    .headers_mut()
                    .insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok(response.map(|body| {
                // hyper would send the body of a HEAD response over HTTP/2.
                let body = if is_head { Body::empty() } else { body };
                Body::new(body.map_err(move |error| {
                    // Moves the guard into the body, so that it is dropped when the response has been sent.
                    let _in_progress = &in_progress;
                    error
                }))
            }))
        }
    }
}

/// Waits for the first bytes of a stream. Returns whether they begin the preface of HTTP/2, and the stream with them in front.
async fn peek<S>(stream: S, bytes: usize) -> io::Result<(bool, impl AsyncRead + AsyncWrite + Unpin + Send + 'static)>
where
    S: AsyncRead + AsyncWrite + Send + 'static,
{
    let (mut received, sent) = tokio::io::split(stream);
    let mut first = vec![0; bytes];
    received.read_exact(&mut first).await?;
    Ok((
        first.starts_with(PREFACE_START),
        tokio::io::join(Cursor::new(first).chain(received), sent),
    ))
}

/// The address of the client of a request: that of its connection, or the one that a trusted proxy has forwarded.
pub fn client_address(extensions: &http::Extensions) -> Option<std::net::IpAddr> {
    extensions.get::<ConnectInfo<SocketAddr>>().map(|address| address.ip())
}
