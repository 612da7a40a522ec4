//! Serves the calls of other nodes.

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use portcullis_client::pb::peer::v1 as pb;
use portcullis_client::pb::peer::v1::leader_request::Request as LeaderRequest;
use portcullis_client::pb::peer::v1::peer_server::Peer;
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Response, Status, Streaming};

use super::caller::{Callee, check_sender};
use crate::error::ClusterError;
use crate::handle::{Cluster, Inner};
use crate::net::{ConnectionEnd, NodeKey, PeerRank, client_address};
use crate::raft::encode;
use crate::request::NodeRequest;

/// No forwarded request can run for longer.
const MAX_FORWARD_TIMEOUT: Duration = Duration::from_secs(900);
/// Chunks of a snapshot that wait to be written.
const MAX_WAITING_CHUNKS: usize = 4;
/// A transfer without a chunk for this time is broken. The node accepts the next one only after that.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(20);

type RpcResult<T> = Result<Response<T>, Status>;

/// `wire/peer.rs` is the other side. There, `permission_denied` is a refusal that only an operator can repair, and `unavailable` can be
/// retried.
#[tonic::async_trait]
impl Peer for Cluster {
    async fn join(&self, request: Request<pb::JoinRequest>) -> RpcResult<pb::JoinResponse> {
        let (key, request) = with_key(request)?;
        Ok(Response::new(Box::pin(self.answer_join(key, request)).await?))
    }

    async fn compare_clusters(
        &self,
        request: Request<pb::CompareClustersRequest>,
    ) -> RpcResult<pb::CompareClustersResponse> {
        let (key, sent) = with_key(request)?;
        Ok(Response::new(self.inner.compare_clusters(key, &sent.cluster_id)))
    }

    async fn raft(&self, request: Request<pb::RaftRequest>) -> RpcResult<pb::RaftResponse> {
        let (key, pb::RaftRequest { caller, kind, payload }) = with_key(request)?;
        self.check_caller(key, caller.as_ref()).await?;
        let payload = self.inner.raft.receive(kind, payload).await;
        let payload = payload.map_err(Status::unavailable)?;
        Ok(Response::new(pb::RaftResponse { payload }))
    }

    type AppendStream = BoxStream<'static, Result<pb::RaftResponse, Status>>;

    async fn append(&self, request: Request<Streaming<pb::AppendMessage>>) -> RpcResult<Self::AppendStream> {
        let ConnectionEnd(end) = request.extensions().get().cloned().unwrap_or_default();
        let (key, messages) = with_key(request)?;
        let messages = futures_util::StreamExt::take_until(messages, end.cancelled_owned());
        let cluster = self.clone();
        // The caller can be removed, or lose its key, while the stream lasts.
        let payloads = messages.map_while(move |message| {
            let message = message.ok()?;
            let caller = cluster.inner.check_member(key, message.caller.as_ref()).ok()?;
            // A leader opens its stream after single calls, which have checked its process.
            cluster.inner.processes.is_accepted(caller)?.then_some(message.payload)
        });
        let responses = self.inner.raft.receive_appends(Box::pin(payloads));
        Ok(Response::new(Box::pin(
            responses.map(|payload| Ok(pb::RaftResponse { payload })),
        )))
    }

    async fn install_snapshot(&self, request: Request<Streaming<pb::SnapshotChunk>>) -> RpcResult<pb::RaftResponse> {
        let (key, mut chunks) = with_key(request)?;
        let first = chunks.message().await?;
        let first = first.ok_or_else(|| Status::invalid_argument("the snapshot has no chunk"))?;
        self.check_caller(key, first.caller.as_ref()).await?;
        let (sender, data) = mpsc::channel(MAX_WAITING_CHUNKS);
        // The chunks need a task of their own, because this call is dropped when the caller disconnects, and the receiver must learn of that.
        tokio::spawn(pass_on(first.data, chunks, sender));
        let payload = self.inner.raft.receive_snapshot(first.head, data).await;
        let payload = payload.map_err(Status::unavailable)?;
        Ok(Response::new(pb::RaftResponse { payload }))
    }

    async fn forward(&self, request: Request<pb::LeaderRequest>) -> RpcResult<pb::LeaderResponse> {
        let (key, sent) = with_key(request)?;
        self.check_caller(key, sent.caller.as_ref()).await?;
        let request = sent.request.ok_or_else(unknown_request)?;
        let leader = self.inner.raft.leader();
        let result = if leader == Some(self.inner.node_id) {
            let timeout = Duration::from_millis(sent.timeout_ms).min(MAX_FORWARD_TIMEOUT);
            let caller = sent.caller.unwrap_or_default().from_id;
            if matches!(request, LeaderRequest::ReadIndex(_) | LeaderRequest::ReadFreshness(_)) {
                self.inner.note_confirmation(caller);
            }
            let result = match self.inner.check_learner_request(caller, &request) {
                Ok(()) => self.inner.lead(request, timeout).await,
                Err(refusal) => Err(refusal),
            };
            self.inner.raft.announce_commits();
            result
        } else {
            Err(ClusterError::NoQuorum {
                why: format!("node {} does not lead", self.inner.node_id),
                unknown: false,
                leader,
            })
        };
        let response = match result {
            Ok(response) => response,
            Err(error) => pb::leader_response::Response::Error(encode(&error)?),
        };
        Ok(Response::new(pb::LeaderResponse {
            response: Some(response),
        }))
    }

    async fn execute(&self, request: Request<pb::NodeRequest>) -> RpcResult<pb::NodeResponse> {
        let (key, pb::NodeRequest { caller, request }) = with_key(request)?;
        self.check_caller(key, caller.as_ref()).await?;
        let request = NodeRequest::decode(request.ok_or_else(unknown_request)?)?;
        let cluster = self.clone();
        let execute = async move { cluster.execute_here(request).await };
        let result = AbortOnDropHandle::new(self.inner.api_runtime.spawn(execute)).await;
        let result = result.map_err(|panic| Status::unavailable(panic.to_string()))?;
        let response = match result {
            Ok(response) => pb::node_response::Response::Result(response.0),
            Err(why) => pb::node_response::Response::Error(why),
        };
        Ok(Response::new(pb::NodeResponse {
            response: Some(response),
        }))
    }

    async fn revoke_secret(&self, request: Request<pb::RevokeSecretRequest>) -> RpcResult<pb::RevokeSecretResponse> {
        let (key, pb::RevokeSecretRequest { caller, by }) = with_key(request)?;
        self.check_caller(key, caller.as_ref()).await?;
        let revoked = Box::pin(self.revoke_own_secret(&by)).await;
        let has_secret = revoked.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(pb::RevokeSecretResponse { has_secret }))
    }

    async fn list_members(&self, request: Request<pb::ListMembersRequest>) -> RpcResult<pb::ListMembersResponse> {
        let (key, sent) = with_key(request)?;
        self.check_caller(key, sent.caller.as_ref()).await?;
        Ok(Response::new(self.inner.list_members()))
    }

    async fn get_process(&self, request: Request<pb::GetProcessRequest>) -> RpcResult<pb::GetProcessResponse> {
        let (key, sent) = with_key(request)?;
        self.inner.check_member(key, sent.caller.as_ref())?;
        let process = self.inner.peers.process();
        Ok(Response::new(pb::GetProcessResponse { process }))
    }

    async fn find_original(&self, request: Request<pb::FindOriginalRequest>) -> RpcResult<pb::FindOriginalResponse> {
        let source = client_address(request.extensions());
        let (key, sent) = with_key(request)?;
        let caller = self.inner.check_member(key, sent.caller.as_ref())?;
        let mut response = pb::FindOriginalResponse::default();
        match &sent.clone_address {
            Some(address) => self.inner.record_clone(caller.from_id, address, source),
            None => response.original_address = Box::pin(self.inner.search_original(caller)).await,
        }
        Ok(Response::new(response))
    }

    async fn report(&self, request: Request<pb::ReportRequest>) -> RpcResult<pb::ReportResponse> {
        let (key, sent) = with_key(request)?;
        self.check_caller(key, sent.caller.as_ref()).await?;
        let wants_report = sent.wants_report;
        let sender = sent.caller.as_ref().map_or(0, |caller| caller.from_id);
        self.inner.record_report(sender, sent);
        let mut report = None;
        if wants_report {
            // A report can wait for a backend, which the threads of consensus must not do.
            let cluster = self.clone();
            let own = self
                .inner
                .api_runtime
                .spawn(async move { cluster.inner.report_request() });
            report = AbortOnDropHandle::new(own).await.ok();
        }
        let link = Some(self.inner.link_state(sender));
        Ok(Response::new(pb::ReportResponse { report, link }))
    }
}

/// Splits a request into the key of its connection and its message.
fn with_key<T>(request: Request<T>) -> Result<(NodeKey, T), Status> {
    let key = request
        .extensions()
        .get()
        .copied()
        .ok_or_else(|| Status::unauthenticated("the caller has no key"))?;
    Ok((key, request.into_inner()))
}

impl Cluster {
    /// Refuses a caller that is no member, or that is a copy of one.
    async fn check_caller(&self, key: NodeKey, caller: Option<&pb::Caller>) -> Result<(), Status> {
        let caller = self.inner.check_member(key, caller)?;
        if self.accepts_process(caller).await {
            return Ok(());
        }
        let id = caller.from_id;
        Err(Status::permission_denied(format!(
            "the caller is a copy of node {id}, which still runs"
        )))
    }

    /// Refuses a key that belongs to no member. Strangers can cause this at will, so it is not logged here.
    pub fn check_key(&self, key: NodeKey) -> Result<PeerRank, Status> {
        if let Some((id, _)) = self.inner.owner_of(key)
            && !self.inner.store.is_retired(id)
        {
            let is_voter = self.inner.raft.is_voter(id);
            return Ok(if is_voter { PeerRank::Voter } else { PeerRank::Learner });
        }
        if self.cluster_id().is_none() {
            return Err(Status::unavailable("it belongs to no cluster yet"));
        }
        Err(Status::permission_denied(
            "the caller is not a member: it was removed, or it has not joined yet",
        ))
    }
}

fn unknown_request() -> Status {
    Status::unavailable("this version does not know the request")
}

impl Inner {
    fn callee(&self) -> Callee<'_> {
        Callee {
            cluster_id: self.cluster_id.get().map_or("", String::as_str),
            id: self.node_id,
            incarnation: self.incarnation,
        }
    }

    /// Refuses a caller that is not the member it claims to be, and a call that is meant for another node.
    fn check_member<'a>(&self, key: NodeKey, caller: Option<&'a pb::Caller>) -> Result<&'a pb::Caller, Status> {
        self.require_original()
            .map_err(|_| Status::unavailable("it is a copy of a running node"))?;
        self.verify_caller(key, caller).map_err(|why| {
            self.last_refusal.record(&why);
            Status::permission_denied(why)
        })
    }

    fn verify_caller<'a>(&self, key: NodeKey, caller: Option<&'a pb::Caller>) -> Result<&'a pb::Caller, String> {
        let caller = caller.ok_or("the call does not name its caller")?;
        let member = match self.owner_of(key) {
            Some((id, member)) if id == caller.from_id => member,
            _ => return Err(format!("the caller does not have the key of node {}", caller.from_id)),
        };
        self.callee().check_call(caller)?;
        check_sender(caller, self.store.is_retired(caller.from_id), Some(member.incarnation))?;
        Ok(caller)
    }
}

/// Passes the chunks on until the stream ends or breaks, or the receiver is gone. A caller that cancels looks like one that has finished, so
/// the receiver checks whether the file is complete.
async fn pass_on(first: Bytes, mut chunks: Streaming<pb::SnapshotChunk>, sender: mpsc::Sender<Result<Bytes, String>>) {
    let mut next = Ok(first);
    loop {
        let is_broken = next.is_err();
        if sender.send(next).await.is_err() || is_broken {
            return;
        }
        next = tokio::select! {
            chunk = tokio::time::timeout(CHUNK_TIMEOUT, chunks.message()) => match chunk {
                Ok(Ok(Some(chunk))) => Ok(chunk.data),
                Ok(Ok(None)) => return,
                Ok(Err(status)) => Err(status.message().to_owned()),
                Err(_) => Err("the leader has stopped sending".to_owned()),
            },
            () = sender.closed() => return,
        };
    }
}
