//! Sends openraft's messages to other nodes.

use std::fs::File;
use std::io;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;

use super::commit_notices::CommitNotices;
use super::compaction;
use super::messages::{self, HandOverRequest, HandOverResponse, InstallSnapshotRequest, Trailer, message_type};
use super::partial_snapshot::{FileStart, PartialSnapshot};
use super::pre_votes::{PreVotes, abstention};
use super::replication::Follower;
use super::snapshots::Snapshot;
use super::status::Member;
use super::timeouts::{Timeouts, VOTE_TIMEOUT};
use super::types::{TypeConfig, Vote, decode, encode};
use crate::wire::{PeerError, PeerNode, Transport};

/// These parts of openraft warn of each message that a node misses. The cluster logs once that the node is unreachable.
pub const REPEATING_LOG_TARGETS: &[&str] = &[
    "openraft::core::heartbeat",
    "openraft::replication",
    "openraft::engine::handler::replication_handler",
];

/// A chunk passes a thin link in about a second, so that both sides see the progress.
const CHUNK_BYTES: usize = 128 << 10;
/// Chunks of a snapshot that wait in memory to be sent.
const MAX_QUEUED_CHUNKS: usize = 4;
/// A snapshot transfer without progress fails after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// While a node refuses a snapshot, its file is checked at most this often.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(30);

type AppendResults<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>;

/// Creates a client for each node.
#[derive(Clone)]
pub(super) struct ClientFactory<T> {
    pub(super) transport: T,
    pub(super) timeouts: Timeouts,
    pub(super) notices: CommitNotices,
    pub(super) pre_votes: PreVotes,
}

impl<T: Transport> RaftNetworkFactory<TypeConfig> for ClientFactory<T> {
    type Network = RaftClient<T>;

    async fn new_client(&mut self, id: u64, member: &Member) -> RaftClient<T> {
        RaftClient {
            factory: self.clone(),
            to: member.peer_node(id),
            file_checked_at: None,
        }
    }
}

/// Sends messages to one node.
pub(super) struct RaftClient<T> {
    factory: ClientFactory<T>,
    to: PeerNode,
    file_checked_at: Option<Instant>,
}

impl<T: Transport> RaftClient<T> {
    fn follower(&self) -> Follower<T> {
        Follower {
            transport: self.factory.transport.clone(),
            node: self.to.clone(),
            timeouts: self.factory.timeouts.clone(),
        }
    }

    /// Reports every failure as unreachable, so that openraft waits before the next attempt.
    async fn send<Response: DeserializeOwned>(
        &self,
        message_type: u32,
        request: &impl Serialize,
        timeout: Duration,
    ) -> Result<Response, Unreachable<TypeConfig>> {
        let request = encode(request).map_err(|error| Unreachable::new(&error))?;
        let response = self
            .factory
            .transport
            .send(&self.to, message_type, request, timeout)
            .await;
        let response = response.map_err(|error| Unreachable::new(&error))?;
        decode(&response).map_err(|error| Unreachable::new(&error))
    }

    async fn ask_for_vote(
        &self,
        message_type: u32,
        request: VoteRequest<TypeConfig>,
        timeout: Duration,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = messages::VoteRequest::from(request);
        let response: messages::VoteResponse = self.send(message_type, &request, timeout).await?;
        Ok(response.into())
    }

    /// How many bytes of this file the node has kept from an interrupted transfer.
    async fn received_bytes(&self, path: &Path) -> io::Result<u64> {
        let transport = &self.factory.transport;
        let response = transport.send(
            &self.to,
            message_type::READ_PARTIAL_SNAPSHOT,
            Bytes::new(),
            IDLE_TIMEOUT,
        );
        let partial = match response.await {
            Ok(response) => decode(&response)?,
            // The node runs an earlier release.
            Err(PeerError::Failed { .. }) => PartialSnapshot::None,
            Err(error) => return Err(io::Error::other(error)),
        };
        match partial {
            PartialSnapshot::None => Ok(0),
            PartialSnapshot::InTransfer => Err(io::Error::other("the node is receiving another snapshot")),
            PartialSnapshot::Kept(theirs) => {
                let path = path.to_owned();
                let own = tokio::task::spawn_blocking(move || FileStart::read(&path, theirs.bytes)).await??;
                Ok(if own == theirs { own.bytes } else { 0 })
            }
        }
    }
}

impl<T: Transport> RaftNetworkV2<TypeConfig> for RaftClient<T> {
    type SnapshotData = PathBuf;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let result = self.follower().append(request.into()).await;
        Ok(result.map_err(|error| Unreachable::new(&error))?)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let input = Box::pin(self.factory.notices.thin_out(input));
        let results = self.follower().append_all(input);
        let results = results.map_err(|error| Unreachable::new(&error).into());
        Box::pin(std::future::ready(Ok(results.boxed())))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let limit = self.factory.timeouts.campaign();
        let response = self.ask_for_vote(message_type::VOTE, request, VOTE_TIMEOUT);
        self.factory.pre_votes.pause_for_voter(limit, response).await
    }

    /// openraft's default implementation would grant the vote without sending anything.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        if !self.factory.pre_votes.may_ask() {
            return Ok(abstention());
        }
        // A node whose pre-votes take longer would not keep its quorum as a leader.
        self.ask_for_vote(message_type::PRE_VOTE, request, option.hard_ttl())
            .await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let timeout = option.hard_ttl();
        let request = HandOverRequest::from(request);
        let response: HandOverResponse = self.send(message_type::TRANSFER_LEADER, &request, timeout).await?;
        Ok(response.map_err(Into::into))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let unreachable = |error: io::Error| StreamingError::Unreachable(Unreachable::new(&error));
        let mut cancel = std::pin::pin!(cancel);
        let mut file = File::open(&snapshot.snapshot).map_err(unreachable)?;
        let offset = tokio::select! {
            closed = &mut cancel => return Err(StreamingError::Closed(closed)),
            received = self.received_bytes(&snapshot.snapshot) => received.map_err(unreachable)?,
        };
        file.seek(SeekFrom::Start(offset)).map_err(unreachable)?;
        let request = InstallSnapshotRequest {
            vote,
            meta: snapshot.meta,
            bytes: file.metadata().map_err(unreachable)?.len(),
            offset: Trailer(Some(offset)),
        };
        let request = encode(&request).map_err(unreachable)?;
        let (sender, chunks) = mpsc::channel(MAX_QUEUED_CHUNKS);
        // This thread ends when `chunks` is dropped.
        tokio::task::spawn_blocking(move || read_chunks(file, &sender));
        let transport = &self.factory.transport;
        let response = tokio::select! {
            closed = cancel => return Err(StreamingError::Closed(closed)),
            response = transport.send_snapshot(&self.to, request, chunks, IDLE_TIMEOUT) => response,
        };
        // The node would refuse a damaged file again and again.
        let is_check_due = self
            .file_checked_at
            .is_none_or(|at| at.elapsed() >= FILE_CHECK_INTERVAL);
        if is_check_due && matches!(response, Err(PeerError::Failed { .. })) {
            compaction::check_file(snapshot.snapshot).await;
            self.file_checked_at = Some(Instant::now());
        }
        let response = response.map_err(|error| StreamingError::Unreachable(Unreachable::new(&error)))?;
        decode(&response).map(SnapshotResponse::new).map_err(unreachable)
    }
}

/// If the file cannot be read to its end, the receiver refuses it as incomplete.
fn read_chunks(mut file: File, sender: &mpsc::Sender<Bytes>) {
    loop {
        let mut chunk = vec![0; CHUNK_BYTES];
        match file.read(&mut chunk) {
            Ok(0) => return,
            Ok(bytes) => {
                chunk.truncate(bytes);
                if sender.blocking_send(chunk.into()).is_err() {
                    return;
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot read a snapshot to send it");
                return;
            }
        }
    }
}
