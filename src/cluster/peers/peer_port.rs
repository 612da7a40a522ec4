//! The gRPC server for the other nodes.

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use portcullis_client::pb::peer::v1::peer_server::PeerServer;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tower::Service as _;

use crate::handle::Cluster;
use crate::net::{
    ConnectionTrust, Connections, NodeKey, PeerRank, Port, PortLimits, PortRoutes, PortTls, Serving, TlsError,
    TrustedProxies, limit_request_body,
};

/// The largest message between nodes: a batch of log entries or a chunk of a snapshot.
const PEER_MESSAGE_BYTES: usize = 8 << 20;

/// The only calls for a node that is not a member, and the limit of their requests.
const OPEN_CALLS: [&str; 2] = [
    "/portcullis.peer.v1.Peer/Join",
    "/portcullis.peer.v1.Peer/CompareClusters",
];
const OPEN_CALL_BYTES: usize = 4 << 10;

/// Serves the other nodes until shutdown.
pub fn peer_server(
    listener: TcpListener,
    connections: Connections,
    cluster: Cluster,
    shutdown: CancellationToken,
) -> Result<Serving, TlsError> {
    let port = Port {
        name: "peer",
        listener,
        tls: PortTls::Peer(cluster.tls()),
        routes: PortRoutes::new(move |request| serve(cluster.clone(), request)),
        routes_over_limit: None,
        certificate: Default::default(),
        proxies: TrustedProxies::default(),
        limits: PortLimits::PEER,
    };
    port.serve(connections, shutdown)
}

async fn serve(cluster: Cluster, request: Request) -> Response {
    let request = match check_node_key(&cluster, request) {
        Ok(request) => request,
        Err(status) => return status.into_http(),
    };
    let mut service = PeerServer::new(cluster)
        .max_decoding_message_size(PEER_MESSAGE_BYTES)
        .max_encoding_message_size(PEER_MESSAGE_BYTES);
    let Ok(response) = service.call(request).await;
    response.map(Body::new)
}

/// Refuses strangers before it reads their requests.
fn check_node_key(cluster: &Cluster, request: Request) -> Result<Request, Status> {
    let no_key = || Status::unauthenticated("the caller has no key");
    let key = request.extensions().get::<NodeKey>().ok_or_else(no_key)?;
    let trust = request.extensions().get::<ConnectionTrust>().ok_or_else(no_key)?;
    let known = cluster.check_key(*key);
    trust.set(*known.as_ref().unwrap_or(&PeerRank::Stranger));
    if OPEN_CALLS.contains(&request.uri().path()) {
        return Ok(request.map(|body| limit_request_body(body, OPEN_CALL_BYTES)));
    }
    known.map(|_| request)
}
