//! Handles the messages of other nodes.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::stream::BoxStream;
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::AppendEntriesRequest;
use portcullis_store::Store;
use portcullis_store::disk::DiskState;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;

use super::handle::{Handle, RaftNode};
use super::messages::{
    AppendRequest, AppendResponse, HandOverRefusal, HandOverRequest, InstallSnapshotRequest, VoteRequest, VoteResponse,
    message_type,
};
use super::partial_snapshot::{FileStart, PartialSnapshot, SnapshotProgress, TransferError};
use super::pre_votes::abstention;
use super::snapshots;
use super::snapshots::Snapshot;
use super::types::{SnapshotMeta, TypeConfig, decode, encode, revision};

impl Handle {
    /// Handles a message and returns the response. The peer port calls it on the threads of consensus.
    pub async fn receive(&self, message_type: u32, payload: Bytes) -> Result<Bytes, String> {
        self.node.handle_message(message_type, &payload).await
    }

    /// Handles a stream of entries. If this node refuses a request, the stream ends without an error. The leader then repeats the
    /// request as a single call, and learns the reason from its response.
    pub fn receive_appends(&self, payloads: BoxStream<'static, Bytes>) -> BoxStream<'static, Bytes> {
        let node = Arc::downgrade(&self.node);
        let requests = payloads.map_while(move |payload| node.upgrade()?.admit_append(&payload).ok());
        let results = self.node.raft.stream_append(requests);
        Box::pin(results.map_while(|result| encode_response(result.map(AppendResponse::from)).ok()))
    }

    /// The time since a leader has last called this node. `None` if none has since the start.
    pub fn since_leaders_call(&self) -> Option<Duration> {
        self.node.called_at.lock().map(|at| at.elapsed())
    }

    /// How much of a snapshot this node has, while it receives or loads one.
    pub fn snapshot_progress(&self) -> Option<SnapshotProgress> {
        self.node.snapshots.transfer.progress()
    }

    /// Receives a snapshot and installs it. The sender of `chunks` sends an error if the transfer is interrupted.
    pub async fn receive_snapshot(
        &self,
        request: Bytes,
        chunks: mpsc::Receiver<Result<Bytes, String>>,
    ) -> Result<Bytes, String> {
        let node = Arc::clone(&self.node);
        let response = self.run(async move { node.receive_snapshot(&request, chunks).await });
        response.await.map_err(|error| error.to_string())?
    }
}

impl RaftNode {
    async fn handle_message(&self, message_type: u32, payload: &[u8]) -> Result<Bytes, String> {
        let raft = &self.raft;
        let guard = &self.rollback_guard;
        match message_type {
            message_type::APPEND_ENTRIES => {
                let request = self.admit_append(payload)?;
                let is_heartbeat = request.entries.is_empty();
                // openraft gets the heartbeat in any case, because a hanging disk is no reason for an election. But this node no
                // longer counts towards the quorum.
                let response = raft.append_entries(request).await;
                if is_heartbeat && self.journal.hangs() {
                    return Err("its disk hangs".to_owned());
                }
                encode_response(response.map(AppendResponse::from))
            }
            message_type::VOTE | message_type::PRE_VOTE => {
                self.require_journal()?;
                let own = raft.metrics().borrow_watched().vote;
                let request = decode_request::<VoteRequest>(payload)?.into_request(own);
                guard.check_candidate(request.vote.leader_id.node_id, request.last_log_id)?;
                let response = if message_type == message_type::VOTE {
                    raft.vote(request).await
                } else if self.pre_votes.may_grant() {
                    raft.pre_vote(request).await
                } else {
                    Ok(abstention())
                };
                encode_response(response.map(VoteResponse::from))
            }
            message_type::TRANSFER_LEADER => {
                self.require_journal()?;
                guard.check_leading()?;
                let request: HandOverRequest = decode_request(payload)?;
                let response = raft.handle_transfer_leader(request.into()).await;
                encode_response(response.map(|taken| taken.map_err(HandOverRefusal::from)))
            }
            message_type::EXCHANGE_MARKS => {
                let response = guard.exchange(&decode_request(payload)?);
                encode(&response).map_err(|error| error.to_string())
            }
            message_type::READ_PARTIAL_SNAPSHOT => {
                encode(&self.partial_snapshot().await).map_err(|error| error.to_string())
            }
            _ => Err(format!("the type {message_type} of a consensus message is unknown")),
        }
    }

    /// Decodes a request of the leader, and checks that this node may take it.
    fn admit_append(&self, payload: &[u8]) -> Result<AppendEntriesRequest<TypeConfig>, String> {
        let request: AppendEntriesRequest<TypeConfig> = decode_request::<AppendRequest>(payload)?.into();
        *self.called_at.lock() = Some(Instant::now());
        self.rollback_guard.check_append(&request)?;
        // An error of the journal would end the process. Heartbeats have no entries and are accepted.
        if !request.entries.is_empty() && self.disk.state() == DiskState::Full {
            return Err("its disk is full".to_owned());
        }
        // A node without its journal still confirms its leader, so that logins go on if all nodes have lost theirs.
        if !request.entries.is_empty() || request.vote != self.raft.metrics().borrow_watched().vote {
            self.require_journal()?;
        }
        Ok(request)
    }

    fn require_journal(&self) -> Result<(), String> {
        self.journal.displacement().map_or(Ok(()), Err)
    }

    async fn partial_snapshot(&self) -> PartialSnapshot {
        let Ok(_receiving) = self.receiving.try_lock() else {
            return PartialSnapshot::InTransfer;
        };
        let path = self.snapshots.incoming();
        match tokio::task::spawn_blocking(move || FileStart::read(&path, u64::MAX)).await {
            Ok(Ok(start)) => PartialSnapshot::Kept(start),
            _ => PartialSnapshot::None,
        }
    }

    async fn receive_snapshot(
        self: Arc<Self>,
        request: &[u8],
        chunks: mpsc::Receiver<Result<Bytes, String>>,
    ) -> Result<Bytes, String> {
        let receiving = self.receiving.try_lock();
        let _receiving = receiving.map_err(|_| "it is receiving another snapshot".to_owned())?;
        let failure = &self.snapshots.failure;
        if failure.is_retry_due() == Some(false)
            && let Some(error) = failure.error()
        {
            return Err(format!(
                "the last snapshot failed, and the next attempt is not due yet: {error}"
            ));
        }
        let request: InstallSnapshotRequest = decode_request(request)?;
        self.require_journal()?;
        self.rollback_guard.check_leader(request.vote.leader_id.node_id)?;
        // A leader that has missed the response sends the snapshot again. openraft then only checks the vote, and needs no file.
        let mut file = PathBuf::new();
        if request.meta.last_log_id > self.raft.metrics().borrow_watched().last_applied {
            let node = Arc::clone(&self);
            let announced = request.clone();
            let loaded = tokio::task::spawn_blocking(move || node.load_snapshot(&announced, chunks));
            file = loaded.await.map_err(|panic| panic.to_string())??;
        }
        let snapshot = Snapshot {
            meta: request.meta,
            snapshot: file,
        };
        let installed = self.raft.install_full_snapshot(request.vote, snapshot).await;
        self.snapshots.transfer.end();
        // openraft may have ignored the snapshot.
        let snapshots = self.snapshots.clone();
        let _ = tokio::task::spawn_blocking(move || snapshots.delete_unused()).await;
        encode_response(installed.map(|response| response.vote))
    }

    /// Does everything that can fail before the installation, because an error during the installation stops the node. Deletes a file
    /// that it refuses. Blocking.
    fn load_snapshot(
        &self,
        announced: &InstallSnapshotRequest,
        chunks: mpsc::Receiver<Result<Bytes, String>>,
    ) -> Result<PathBuf, String> {
        let path = self.snapshots.incoming();
        let offset = announced.offset.0.unwrap_or(0);
        let progress = SnapshotProgress {
            received: offset,
            total: announced.bytes,
        };
        // The file and its database need the space, and the older snapshot would go after the installation anyway.
        self.snapshots.keep_newest(1);
        let transfer = &self.snapshots.transfer;
        let space = self.disk.check_snapshot_space(announced.bytes.saturating_sub(offset));
        let written = match space
            .map_err(TransferError::Disk)
            .and_then(|()| transfer.receive(&path, progress, chunks))
        {
            Ok(()) => Ok(()),
            Err(TransferError::Interrupted(why)) => return Err(format!("the snapshot is incomplete: {why}")),
            Err(TransferError::TooLong) => Err(format!("it has more than the announced {} bytes", announced.bytes)),
            Err(TransferError::Disk(error)) => Err(self.record_failure(error)),
        };
        let loaded = written
            .and_then(|()| self.check_snapshot(&path, &announced.meta))
            .and_then(|()| self.load_if_newer(&path, &announced.meta));
        if let Err(why) = loaded {
            transfer.end();
            let _ = fs::remove_file(&path);
            return Err(format!("the snapshot is refused: {why}"));
        }
        Ok(path)
    }

    /// openraft ignores a snapshot that is not newer than the state.
    fn load_if_newer(&self, path: &Path, meta: &SnapshotMeta) -> Result<(), String> {
        if revision(meta.last_log_id.as_ref()) > self.store.applied().index {
            let loaded = self.store.load(path).map_err(|error| self.record_failure(error))?;
            *self.snapshots.loaded() = Some(loaded);
        }
        Ok(())
    }

    fn check_snapshot(&self, path: &Path, announced: &SnapshotMeta) -> Result<(), String> {
        let header = Store::verify_snapshot(path).map_err(|error| error.to_string())?;
        if header.cluster_id != self.journal.identity().cluster_id.unwrap_or_default() {
            return Err(format!("it belongs to the cluster `{}`", header.cluster_id));
        }
        let found = snapshots::meta(&header.applied).map_err(|error| error.to_string())?;
        if found.last_log_id != announced.last_log_id {
            return Err("it is not the snapshot that was announced".to_owned());
        }
        Ok(())
    }

    /// Records a failure of this node, which delays the next attempt. Failures of the sender must not be recorded.
    fn record_failure(&self, error: impl ToString) -> String {
        let error = error.to_string();
        self.snapshots.failure.record(&error);
        error
    }
}

fn decode_request<T: DeserializeOwned>(payload: &[u8]) -> Result<T, String> {
    decode(payload).map_err(|error| error.to_string())
}

fn encode_response<T: Serialize, E: ToString>(response: Result<T, E>) -> Result<Bytes, String> {
    let response = response.map_err(|error| error.to_string())?;
    encode(&response).map_err(|error| error.to_string())
}
