//! The client for calls to other nodes.

use std::collections::HashMap;
use std::error::Error as _;
use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use parking_lot::RwLock;
use portcullis_model::text::deepest_cause;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status};

use super::channel::{Channels, PeerClient, Traffic, UNKNOWN_KEY};
use super::pb::peer::v1 as pb;
use super::pb::peer::v1::{leader_request, leader_response, node_request, node_response};
use super::stream::{AppendStream, PeerStream};
use crate::net::{NodeKey, PeerTls};

/// Messages of consensus and forwarded writes get the time that they need on a link with this rate: about a quarter of 1 Mbit/s.
const MIN_BYTES_PER_SECOND: u32 = 32 << 10;
/// A node answers a snapshot when it has loaded it. Pings show meanwhile that it runs.
const SNAPSHOT_LOAD_TIMEOUT: Duration = Duration::from_secs(3600);
/// A larger message would delay the heartbeats behind it on a slow link.
const MAX_SMALL_MESSAGE_BYTES: usize = 32 << 10;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PeerNode {
    pub id: u64,
    /// `host:port` of its peer listener.
    pub address: String,
    /// The incarnation that a call is meant for; 0: any.
    pub incarnation: u64,
    /// The node must have one of these keys.
    pub keys: Vec<NodeKey>,
}

/// Why a call to another node failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// No connection, or it broke during the call: the node may have received the request.
    #[error("node {id} at `{address}` is unreachable: {why}")]
    Unreachable { id: u64, address: String, why: String },
    #[error("node {id} did not answer in time")]
    Timeout { id: u64 },
    /// The node does not accept calls from this one, for example because this node was removed from the cluster.
    #[error("node {id} refused the call: {why}")]
    Refused { id: u64, why: String },
    /// The node responded with an error.
    #[error("node {id} answered: {why}")]
    Failed { id: u64, why: String },
}

impl PeerError {
    /// Whether the node has not answered at all.
    pub const fn is_silence(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::Timeout { .. })
    }

    /// Whether the node at the address has none of the expected keys.
    ///
    /// This reads our own text, because the type is released, and a new variant or field would break its callers.
    pub fn is_unknown_key(&self) -> bool {
        matches!(self, Self::Unreachable { why, .. } if why.contains(UNKNOWN_KEY))
    }
}

/// Sends the messages of consensus. Tests replace it to simulate failures of the network.
pub trait Transport: Clone + Send + Sync + 'static {
    type Stream: AppendStream;

    /// Whether the machine of a node says that nothing listens on its port. The caller must limit the wait.
    fn refuses_connections(&self, to: &PeerNode) -> impl Future<Output = bool> + Send;

    /// Fails if the release of the node has no streams.
    fn open_stream(&self, to: &PeerNode) -> impl Future<Output = Result<Self::Stream, PeerError>> + Send;

    /// `timeout` does not include the time that the payload needs on a slow link.
    fn send(
        &self,
        to: &PeerNode,
        message_type: u32,
        payload: Bytes,
        timeout: Duration,
    ) -> impl Future<Output = Result<Bytes, PeerError>> + Send;

    /// Sends a snapshot in chunks and returns the response. Fails if the node takes no chunk for `idle_timeout`.
    fn send_snapshot(
        &self,
        to: &PeerNode,
        request: Bytes,
        chunks: mpsc::Receiver<Bytes>,
        idle_timeout: Duration,
    ) -> impl Future<Output = Result<Bytes, PeerError>> + Send;
}

type NodeDirectory = Box<dyn Fn(u64) -> Option<PeerNode> + Send + Sync>;

/// Calls other nodes. Cheap to clone.
#[derive(Clone)]
pub struct Peers {
    /// How this node names itself in a call. The cluster id is set when this node joins.
    caller: Arc<RwLock<pb::Caller>>,
    pub(super) channels: Arc<Channels>,
    directory: Arc<OnceLock<NodeDirectory>>,
}

impl Peers {
    /// `caller` identifies this node. `routes` holds addresses by node id that replace those of the membership.
    pub fn new(caller: pb::Caller, tls: Arc<PeerTls>, routes: HashMap<u64, String>) -> Self {
        Self {
            caller: Arc::new(RwLock::new(caller)),
            channels: Arc::new(Channels::new(tls, routes)),
            directory: Arc::default(),
        }
    }

    /// Sets the cluster that this node belongs to from now on.
    pub fn set_cluster_id(&self, cluster_id: &str) {
        let mut caller = self.caller.write();
        cluster_id.clone_into(&mut caller.cluster_id);
    }

    /// The number that tells this process from others with the same data folder.
    pub(crate) fn process(&self) -> u64 {
        self.caller.read().from_process
    }

    pub fn tls(&self) -> &Arc<PeerTls> {
        &self.channels.tls
    }

    /// From now on, calls use the current address and keys of a node. Consensus keeps those that it had at the start of a term.
    pub fn set_directory(&self, find: impl Fn(u64) -> Option<PeerNode> + Send + Sync + 'static) {
        let _ = self.directory.set(Box::new(find));
    }

    pub(crate) fn retain_channels(&self, is_member: impl Fn(u64) -> bool) {
        self.channels.retain(is_member);
    }

    #[cfg(test)]
    pub(crate) fn has_channel(&self, node: u64) -> bool {
        self.channels.contains(node)
    }

    /// Calls a node that is known only by its address. `request` gets the key of that node, which is returned too.
    pub async fn join(
        &self,
        address: &str,
        request: impl FnOnce(NodeKey) -> pb::JoinRequest,
        timeout: Duration,
    ) -> Result<(NodeKey, pb::JoinResponse), String> {
        let call = async {
            let (key, _) = self.tls().connect(address).await.map_err(|error| error.to_string())?;
            let response = self
                .channels
                .connect(address.to_owned(), vec![key], Traffic::Other)
                .join(request(key))
                .await;
            let response = response.map_err(|status| status.message().to_owned())?;
            Ok((key, response.into_inner()))
        };
        tokio::time::timeout(timeout, call)
            .await
            .unwrap_or_else(|_| Err("it did not answer in time".to_owned()))
    }

    /// The key of the node that a call to `to` would reach.
    pub async fn key_at(&self, to: &PeerNode, timeout: Duration) -> Result<NodeKey, String> {
        let address = self.channels.route(to.id).unwrap_or(&to.address);
        match tokio::time::timeout(timeout, self.tls().connect(address)).await {
            Ok(connected) => connected.map(|(key, _)| key).map_err(|error| error.to_string()),
            Err(_) => Err("it did not answer in time".to_owned()),
        }
    }

    /// Has a node revoke the shared secret that it accepts. Returns whether it has one.
    pub async fn revoke_secret(&self, to: &PeerNode, by: &str, timeout: Duration) -> Result<bool, PeerError> {
        let request = pb::RevokeSecretRequest {
            caller: self.caller(to),
            by: by.to_owned(),
        };
        let mut client = self.client(to, Traffic::Other);
        let response = receive(to, timeout, client.revoke_secret(with_deadline(request, timeout)));
        Ok(response.await?.has_secret)
    }

    pub async fn list_members(&self, to: &PeerNode, timeout: Duration) -> Result<pb::ListMembersResponse, PeerError> {
        let request = pb::ListMembersRequest {
            caller: self.caller(to),
        };
        let mut client = self.client(to, Traffic::Other);
        receive(to, timeout, client.list_members(with_deadline(request, timeout))).await
    }

    /// Forwards a request to the leader. `None`: the leader runs another version, whose response this one does not know.
    pub async fn forward(
        &self,
        to: &PeerNode,
        request: leader_request::Request,
        timeout: Duration,
    ) -> Result<Option<leader_response::Response>, PeerError> {
        let bytes = match &request {
            leader_request::Request::Write(envelope) => envelope.len(),
            _ => 0,
        };
        let request = pb::LeaderRequest {
            caller: self.caller(to),
            timeout_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX),
            request: Some(request),
        };
        let timeout = timeout + transfer_time(bytes);
        let mut client = self.client(to, traffic_for(bytes, Traffic::Other));
        let response = receive(to, timeout, client.forward(with_deadline(request, timeout)));
        Ok(response.await?.response)
    }

    /// Has a node execute an operator's request. Returns `None` if this release does not know the response.
    pub async fn execute(
        &self,
        to: &PeerNode,
        request: node_request::Request,
        timeout: Duration,
    ) -> Result<Option<node_response::Response>, PeerError> {
        let request = pb::NodeRequest {
            caller: self.caller(to),
            request: Some(request),
        };
        let mut client = self.client(to, Traffic::Other);
        let response = receive(to, timeout, client.execute(with_deadline(request, timeout)));
        Ok(response.await?.response)
    }

    /// Reports the status of this node to another one. The caller in the request is filled in.
    pub async fn report(&self, to: &PeerNode, report: pb::ReportRequest, timeout: Duration) -> Result<(), PeerError> {
        self.exchange_reports(to, report, timeout).await.map(drop)
    }

    pub(crate) async fn exchange_reports(
        &self,
        to: &PeerNode,
        report: pb::ReportRequest,
        timeout: Duration,
    ) -> Result<pb::ReportResponse, PeerError> {
        let request = pb::ReportRequest {
            caller: self.caller(to),
            ..report
        };
        let mut client = self.client(to, Traffic::Other);
        receive(to, timeout, client.report(with_deadline(request, timeout))).await
    }

    pub(super) fn client(&self, to: &PeerNode, traffic: Traffic) -> PeerClient {
        self.channels.client(self.current(to), traffic)
    }

    /// The node with its latest address and keys.
    pub(super) fn current(&self, to: &PeerNode) -> PeerNode {
        let current = self.directory.get().and_then(|find| find(to.id));
        current.unwrap_or_else(|| to.clone())
    }

    /// After a timeout, the bulk connection is dead or still carries the abandoned data. Its pings would not find that out soon.
    fn close_if_stuck(&self, traffic: Traffic, error: &PeerError) {
        if traffic == Traffic::Bulk
            && let PeerError::Timeout { id } = error
        {
            self.channels.close(*id, traffic);
        }
    }

    /// Identifies this node in a call.
    pub(super) fn caller(&self, to: &PeerNode) -> Option<pb::Caller> {
        Some(pb::Caller {
            to_id: to.id,
            to_incarnation: to.incarnation,
            ..self.caller.read().clone()
        })
    }
}

impl Transport for Peers {
    type Stream = PeerStream;

    async fn refuses_connections(&self, to: &PeerNode) -> bool {
        let to = self.current(to);
        let address = self.channels.route(to.id).unwrap_or(&to.address);
        let connected = tokio::net::TcpStream::connect(address).await;
        connected.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
    }

    async fn open_stream(&self, to: &PeerNode) -> Result<PeerStream, PeerError> {
        PeerStream::open(self.clone(), to.clone()).await
    }

    async fn send(
        &self,
        to: &PeerNode,
        message_type: u32,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, PeerError> {
        let timeout = timeout + transfer_time(payload.len());
        let traffic = traffic_for(payload.len(), Traffic::Consensus);
        let request = pb::RaftRequest {
            caller: self.caller(to),
            kind: message_type,
            payload,
        };
        let mut client = self.client(to, traffic);
        let response = receive(to, timeout, client.raft(with_deadline(request, timeout))).await;
        Ok(response
            .inspect_err(|error| self.close_if_stuck(traffic, error))?
            .payload)
    }

    async fn send_snapshot(
        &self,
        to: &PeerNode,
        request: Bytes,
        chunks: mpsc::Receiver<Bytes>,
        idle_timeout: Duration,
    ) -> Result<Bytes, PeerError> {
        let first = pb::SnapshotChunk {
            caller: self.caller(to),
            head: request,
            data: Bytes::new(),
        };
        let (progress, progressed) = watch::channel(());
        let rest = ReceiverStream::new(chunks).map(move |data| {
            progress.send_replace(());
            pb::SnapshotChunk {
                data,
                ..pb::SnapshotChunk::default()
            }
        });
        let chunks = futures_util::stream::iter([first]).chain(rest);
        let mut client = self.client(to, Traffic::Bulk);
        let response = while_progressing(to, idle_timeout, progressed, client.install_snapshot(chunks)).await;
        Ok(response
            .inspect_err(|error| self.close_if_stuck(Traffic::Bulk, error))?
            .payload)
    }
}

pub(crate) fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64) / MIN_BYTES_PER_SECOND
}

/// The channel for a message of this size, if a small one takes the `usual` channel.
const fn traffic_for(bytes: usize, usual: Traffic) -> Traffic {
    if bytes > MAX_SMALL_MESSAGE_BYTES {
        Traffic::Bulk
    } else {
        usual
    }
}

/// Sends the deadline along, so that the node does not work for a caller that has given up.
fn with_deadline<T>(message: T, timeout: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(timeout);
    request
}

/// Enforces the deadline on this side too, because a frozen node does not.
pub(super) async fn receive<T>(
    to: &PeerNode,
    timeout: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, PeerError> {
    match tokio::time::timeout(timeout, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(error_of(to, &status)),
        Err(_) => Err(PeerError::Timeout { id: to.id }),
    }
}

/// Waits for the response to a stream while the node takes chunks.
async fn while_progressing<T>(
    to: &PeerNode,
    idle_timeout: Duration,
    mut progressed: watch::Receiver<()>,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, PeerError> {
    tokio::pin!(call);
    loop {
        let result = tokio::select! {
            result = &mut call => result,
            progress = tokio::time::timeout(idle_timeout, progressed.changed()) => match progress {
                Ok(Ok(())) => continue,
                // All chunks are sent: only the response is missing.
                Ok(Err(_)) => return receive(to, SNAPSHOT_LOAD_TIMEOUT, call).await,
                Err(_) => return Err(PeerError::Timeout { id: to.id }),
            },
        };
        return result.map(Response::into_inner).map_err(|status| error_of(to, &status));
    }
}

/// A broken connection makes a status with a source. A status from the node itself has none.
pub(super) fn error_of(to: &PeerNode, status: &Status) -> PeerError {
    let id = to.id;
    let is_from_node = status.source().is_none();
    let cause = deepest_cause(status);
    let why = if is_from_node || cause == status.message() {
        status.message().to_owned()
    } else {
        format!("{}: {cause}", status.message())
    };
    match status.code() {
        Code::DeadlineExceeded => PeerError::Timeout { id },
        // A node whose own timer ends first reports the deadline as a cancellation.
        Code::Cancelled if is_from_node || is_timeout(status) => PeerError::Timeout { id },
        Code::PermissionDenied | Code::FailedPrecondition | Code::Unauthenticated => PeerError::Refused { id, why },
        Code::Unimplemented => PeerError::Failed {
            id,
            why: "its release does not know the request".to_owned(),
        },
        _ if is_from_node => PeerError::Failed { id, why },
        _ => unreachable(to, why),
    }
}

pub(super) fn unreachable(to: &PeerNode, why: String) -> PeerError {
    PeerError::Unreachable {
        id: to.id,
        address: to.address.clone(),
        why,
    }
}

fn is_timeout(status: &Status) -> bool {
    let mut cause = status.source();
    while let Some(error) = cause {
        if error.is::<tonic::TimeoutExpired>() {
            return true;
        }
        cause = error.source();
    }
    false
}

#[cfg(test)]
mod tests;
