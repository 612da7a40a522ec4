//! The gRPC server for the other nodes.

use std::io;

use axum::Extension;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use super::handle::Cluster;
use crate::net::{ConnectionTrust, Connections, NodeKey, Port, PortLimits, PortTls, TlsError, limit_request_body};
use crate::wire::pb::peer::v1::peer_server::PeerServer;

/// The largest message between nodes: a batch of log entries or a chunk of a snapshot.
const PEER_MESSAGE_BYTES: usize = 8 << 20;

/// The only call for a node that is not a member, and the limit of its request.
const JOIN: &str = "/portcullis.peer.v1.Peer/Join";
const JOIN_BYTES: usize = 4 << 10;

/// Serves the other nodes until shutdown.
pub fn peer_server(
    listener: TcpListener,
    connections: Connections,
    cluster: Cluster,
    shutdown: CancellationToken,
) -> Result<impl Future<Output = io::Result<()>> + Send + use<>, TlsError> {
    let service = PeerServer::new(cluster.clone())
        .max_decoding_message_size(PEER_MESSAGE_BYTES)
        .max_encoding_message_size(PEER_MESSAGE_BYTES);
    let port = Port {
        name: "peer",
        listener,
        tls: PortTls::Peer(cluster.tls()),
        routes: Routes::new(service)
            .into_axum_router()
            .layer(from_fn_with_state(cluster, check_node_key))
            .into(),
        routes_over_limit: None,
        limits: PortLimits::PEER,
    };
    port.serve(connections, shutdown)
}

/// Refuses strangers before it reads their requests.
async fn check_node_key(
    State(cluster): State<Cluster>,
    Extension(key): Extension<NodeKey>,
    Extension(trust): Extension<ConnectionTrust>,
    request: Request,
    next: Next,
) -> Response {
    let known = cluster.check_key(key);
    trust.set(known.is_ok());
    match known {
        _ if request.uri().path() == JOIN => next.run(request.map(|body| limit_request_body(body, JOIN_BYTES))).await,
        Ok(()) => next.run(request).await,
        Err(status) => status.into_http(),
    }
}
