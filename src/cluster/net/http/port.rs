//! A port: its settings, its limits, and the loop that accepts connections.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use axum::Router;
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use futures_util::future::BoxFuture;
use portcullis_model::tasks::supervise;
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::body::MAX_PAUSE;
use super::connection::{ConnectionServer, CurrentTls};
use super::forwarded::TrustedProxies;
use super::host::{ServedHosts, check_host};
use super::routes::PortRoutes;
use crate::net::activity::Activity;
use crate::net::connections::{ConnectionLimits, Connections};
use crate::net::peer_tls::PeerTls;
use crate::net::reload::{ServedCertificate, keep_reloading};
use crate::net::tls::{ServerOptions, TlsError, TlsSettings};

/// Pause after the system refused to accept a connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Connections that a port serves over its limits, and how long.
const MAX_OVER_LIMIT: usize = 16;
const OVER_LIMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The HTTP port, for the dashboard and monitoring.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HttpSettings {
    /// Address; empty to disable.
    pub listen: String,
    /// The address for browsers, if it differs from `listen`.
    pub advertise: String,
    pub tls: TlsSettings,
    /// Whether other machines may reach the port without TLS.
    pub allow_plain_text: bool,
    /// Host names that are served, besides `localhost`, IP addresses and the names in the certificate.
    pub hosts: Vec<String>,
    /// The addresses or networks of the reverse proxies whose `X-Forwarded-For` counts.
    pub trusted_proxies: Vec<String>,
    /// Maximum number of connections. 16 more are accepted for health checks and metrics.
    pub max_connections: usize,
    /// Maximum number of connections per address (IPv6: per /64 prefix).
    pub max_connections_per_address: usize,
    /// Largest head of a request, in bytes.
    pub max_head_bytes: u32,
    /// Timeout for a complete request head, in milliseconds.
    pub head_timeout_ms: u64,
}

impl Default for HttpSettings {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:7602".into(),
            advertise: String::new(),
            tls: TlsSettings::default(),
            allow_plain_text: false,
            hosts: Vec::new(),
            trusted_proxies: Vec::new(),
            max_connections: 512,
            max_connections_per_address: 64,
            max_head_bytes: 16 << 10,
            head_timeout_ms: 10_000,
        }
    }
}

/// Where the certificate of a port comes from.
pub enum PortTls {
    /// Files that are reloaded when they change. Without a certificate, the port has no TLS.
    Files(TlsSettings),
    Peer(Arc<PeerTls>),
}

/// A running server. It ends at shutdown.
pub type Serving = BoxFuture<'static, io::Result<()>>;

/// A port with its listener and routes.
pub struct Port {
    /// The name of the port in logs and metrics.
    pub name: &'static str,
    pub listener: TcpListener,
    pub tls: PortTls,
    /// The port keeps this up to date, for routes that need the names in its certificate.
    pub certificate: ServedCertificate,
    pub routes: PortRoutes,
    /// These routes are served on 16 further connections while the port is over a limit. Other requests get 503 there.
    pub routes_over_limit: Option<Router>,
    pub limits: PortLimits,
    pub proxies: TrustedProxies,
}

/// Limits for the clients of a port.
#[derive(Clone, Copy, Debug)]
pub struct PortLimits {
    pub connections: ConnectionLimits,
    /// Whether HTTP/1.1 is served too.
    pub has_http_1: bool,
    /// Whether HTTP/2 without TLS is served beside HTTP/1. The first bytes of a connection then choose the version.
    pub detects_http_2: bool,
    /// Whether clients may present any certificate if no CA is set. The routes identify it by [`super::ClientCertificate`].
    pub accepts_any_certificate: bool,
    /// Concurrent requests on one HTTP/2 connection.
    pub max_streams: u32,
    /// Whether most requests are answered at once. Those of one HTTP/2 connection then run in batches.
    pub has_short_requests: bool,
    /// Largest head of a request, in bytes.
    pub max_head_bytes: u32,
    /// The flow-control window of one HTTP/2 stream, in bytes.
    pub stream_window: u32,
    /// The flow-control window of one HTTP/2 connection, in bytes.
    pub connection_window: u32,
    /// Timeout for the TLS handshake and the HTTP/2 preface.
    pub handshake_timeout: Duration,
    pub idle_timeout: Duration,
    /// Longest pause of a request body; `None` for gRPC streams. Use [`super::limit_request_body`] for other gRPC
    /// requests.
    pub max_body_pause: Option<Duration>,
    /// After this time, or up to 20 % earlier, a connection accepts no further requests. The client connects again, and
    /// its certificate is checked again.
    pub max_age: Duration,
}

impl PortLimits {
    /// The limits for gRPC clients.
    ///
    /// Each message of a gRPC stream can be a DATA frame of its own. `h2` charges 256 bytes, less the payload, for each
    /// frame that waits to be read, and closes the connection (`too_many_data_frames`) when that exceeds half of the
    /// connection's window. So the window of a stream has to be much smaller: it fills up first, and then the client
    /// waits. With logins of 30 bytes each, a full window of 64 KiB is charged about 0.5 MiB, so about 17 streams of
    /// one connection may be full at once.
    pub const GRPC: Self = Self {
        connections: ConnectionLimits {
            total: usize::MAX,
            per_address: 1024,
            is_reserved: false,
        },
        has_http_1: false,
        detects_http_2: false,
        accepts_any_certificate: false,
        max_streams: 1024,
        has_short_requests: true,
        max_head_bytes: 16 << 10,
        stream_window: 64 << 10,
        connection_window: 16 << 20,
        handshake_timeout: Duration::from_secs(5),
        idle_timeout: Duration::MAX,
        max_body_pause: None,
        max_age: Duration::from_secs(3600),
    };

    /// The limits for the other nodes of the cluster, which send large messages. Each of 32 members opens up to three
    /// connections, and all can be behind one gateway.
    pub const PEER: Self = Self {
        connections: ConnectionLimits {
            total: 128,
            per_address: 96,
            is_reserved: true,
        },
        max_streams: 256,
        has_short_requests: false,
        stream_window: 1 << 20,
        connection_window: 1 << 20,
        max_age: Duration::MAX,
        ..Self::GRPC
    };

    /// The limits for brokers and proxies, which speak HTTP or gRPC. They open connections long before they use them.
    pub const fn adapters(per_address: usize, idle_timeout: Duration) -> Self {
        Self {
            connections: ConnectionLimits {
                per_address,
                ..Self::GRPC.connections
            },
            has_http_1: true,
            detects_http_2: true,
            accepts_any_certificate: true,
            // Proxies pass on all headers of their visitors.
            max_head_bytes: 96 << 10,
            handshake_timeout: idle_timeout,
            idle_timeout,
            max_body_pause: Some(MAX_PAUSE),
            // Some brokers deny a client if its request meets a closed connection.
            max_age: Duration::MAX,
            ..Self::GRPC
        }
    }
}

impl Port {
    /// The port for browsers and monitoring. `monitoring` stays available when the port is over a limit.
    pub fn http(settings: &HttpSettings, listener: TcpListener, routes: Router, monitoring: Router) -> Self {
        let advertised = settings.advertise.rsplit_once(':').map(|(host, _)| host.to_owned());
        let certificate = ServedCertificate::default();
        let served = ServedHosts {
            names: settings.hosts.iter().cloned().chain(advertised).collect(),
            certificate: certificate.clone(),
        };
        let hosts = from_fn_with_state(Arc::new(served), check_host);
        Self {
            name: "http",
            listener,
            tls: PortTls::Files(settings.tls.clone()),
            certificate,
            routes: routes.layer(hosts.clone()).into(),
            routes_over_limit: Some(monitoring.layer(hosts)),
            proxies: TrustedProxies::new(&settings.trusted_proxies),
            limits: PortLimits {
                connections: ConnectionLimits {
                    total: settings.max_connections,
                    per_address: settings.max_connections_per_address,
                    is_reserved: false,
                },
                has_http_1: true,
                max_streams: 128,
                max_head_bytes: settings.max_head_bytes,
                idle_timeout: Duration::from_millis(settings.head_timeout_ms),
                max_body_pause: Some(MAX_PAUSE),
                ..PortLimits::PEER
            },
        }
    }

    /// Serves until shutdown, then finishes requests in progress. Each request has the extensions
    /// `ConnectInfo<SocketAddr>`, [`super::IsTls`] and [`super::ConnectionEnd`]. Fails at once if the TLS files are
    /// invalid. The future can run on its own runtime.
    pub fn serve(self, connections: Connections, shutdown: CancellationToken) -> Result<Serving, TlsError> {
        let name = self.name;
        let options = ServerOptions {
            has_http_1: self.limits.has_http_1,
            accepts_any_certificate: self.limits.accepts_any_certificate,
        };
        let mut tls: Option<CurrentTls> = None;
        let mut reloading = None;
        match self.tls {
            PortTls::Peer(peer) => tls = Some(Arc::new(move || peer.server())),
            PortTls::Files(files) => {
                if let Some(config) = files.server(options)? {
                    let current = Arc::new(ArcSwap::new(config));
                    self.certificate.set(files.own_certificate());
                    let state = (files, current.clone(), self.certificate, connections.clone());
                    reloading = Some(supervise(
                        "certificates",
                        state,
                        move |(files, current, served, connections)| {
                            keep_reloading(name, files, options, current, served, connections)
                        },
                    ));
                    tls = Some(Arc::new(move || current.load_full()));
                }
            }
        }

        let proxies = self.proxies;
        let server = ConnectionServer::new(self.limits, tls, self.routes, &connections, shutdown.clone());
        let server = server.behind(proxies.clone());
        let mut over_limit = self.routes_over_limit.map(|routes| OverLimit::new(&server, routes));
        let limits = self.limits.connections;
        // A proxy opens the connections of all its clients.
        let proxy_limits = ConnectionLimits {
            per_address: limits.total,
            ..limits
        };
        let listener = self.listener;
        Ok(Box::pin(async move {
            // This moves the listener to the runtime that runs the future.
            let listener = TcpListener::from_std(listener.into_std()?)?;
            let _reloading = reloading.map(|reloading| AbortOnDropHandle::new(tokio::spawn(reloading)));
            let mut tasks = JoinSet::new();
            loop {
                let (stream, peer) = tokio::select! {
                    () = shutdown.cancelled() => break,
                    accepted = accept(&listener, name, &connections) => accepted,
                    Some(_ended) = tasks.join_next() => continue,
                };
                let limits = if proxies.contains(peer.ip()) {
                    &proxy_limits
                } else {
                    &limits
                };
                if let Some(admitted) = connections.admit(name, limits, peer.ip()) {
                    let server = server.clone();
                    tasks.spawn(async move {
                        tokio::select! {
                            () = server.serve(stream, peer, Arc::clone(&admitted.activity)) => {}
                            () = admitted.closed.cancelled() => {}
                        }
                    });
                } else if let Some(over_limit) = &mut over_limit {
                    over_limit.serve(stream, peer, &mut tasks);
                }
            }
            // Refuses new connections while the last requests are finished.
            drop(listener);
            while tasks.join_next().await.is_some() {}
            Ok(())
        }))
    }
}

/// Returns the next connection. Closes an idle connection if the system has no file left.
#[expect(
    clippy::disallowed_methods,
    reason = "backoff: an accept that failed for the whole process would fail again at once"
)]
async fn accept(listener: &TcpListener, port: &'static str, connections: &Connections) -> (TcpStream, SocketAddr) {
    loop {
        let error = match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => error,
        };
        match Errno::from_io_error(&error) {
            // The client has disconnected.
            Some(Errno::CONNABORTED) => continue,
            Some(Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM) => connections.free_a_file(port),
            _ => tracing::warn!(port, %error, "connection not accepted"),
        }
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }
}

/// Serves health checks and metrics while a port is over its limits. A new connection replaces the oldest one, so that
/// clients that send nothing do not block it.
struct OverLimit {
    server: ConnectionServer,
    open: VecDeque<AbortHandle>,
}

impl OverLimit {
    fn new(server: &ConnectionServer, routes: Router) -> Self {
        let refused = (StatusCode::SERVICE_UNAVAILABLE, "Too many connections.\n");
        Self {
            server: server.for_one_request(routes.fallback(async move || refused).into()),
            open: VecDeque::with_capacity(MAX_OVER_LIMIT),
        }
    }

    fn serve(&mut self, stream: TcpStream, peer: SocketAddr, tasks: &mut JoinSet<()>) {
        self.open.retain(|task| !task.is_finished());
        if self.open.len() == MAX_OVER_LIMIT
            && let Some(oldest) = self.open.pop_front()
        {
            oldest.abort();
        }
        let server = self.server.clone();
        self.open.push_back(tasks.spawn(async move {
            let served = server.serve(stream, peer, Arc::new(Activity::default()));
            let _in_time = timeout(OVER_LIMIT_TIMEOUT, served).await;
        }));
    }
}
