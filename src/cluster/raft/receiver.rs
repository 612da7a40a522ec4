//! Handles the messages of other nodes.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use portcullis_store::Store;
use portcullis_store::disk::DiskState;
use portcullis_store::journal::JournalContents;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;

use super::handle::{Handle, RaftNode};
use super::network::{InstallSnapshotRequest, message_type};
use super::partial_snapshot::{FileStart, PartialSnapshot, SnapshotProgress, TransferError};
use super::settings::Settings;
use super::snapshots;
use super::snapshots::Snapshot;
use super::types::{SnapshotMeta, TypeConfig, decode, encode, revision};

/// Until when a node that has just started must not vote. It does not know which leader it followed before, so its vote could replace
/// a leader that works. `None` for a new node.
pub(super) fn no_votes_until(contents: &JournalContents, settings: &Settings) -> Option<Instant> {
    let is_new = contents.vote.is_none() && contents.purged.is_none() && contents.last.is_none();
    if is_new {
        return None;
    }
    let beyond_any_election_timeout = Duration::from_millis(settings.election_max_ms).mul_f64(1.1);
    Some(Instant::now() + beyond_any_election_timeout)
}

impl Handle {
    /// Handles a message and returns the response. The peer port calls it on the threads of consensus.
    pub async fn receive(&self, message_type: u32, payload: Bytes) -> Result<Bytes, String> {
        self.node.handle_message(message_type, &payload).await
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
                let request: AppendEntriesRequest<TypeConfig> = decode_request(payload)?;
                *self.called_at.lock() = Some(Instant::now());
                guard.check_append(&request)?;
                // An error of the journal would end the process. Heartbeats have no entries and are accepted.
                if !request.entries.is_empty() && self.disk.state() == DiskState::Full {
                    return Err("its disk is full".to_owned());
                }
                encode_response(raft.append_entries(request).await)
            }
            message_type::VOTE | message_type::PRE_VOTE => {
                if self.no_votes_until.is_some_and(|until| Instant::now() < until) {
                    return Err("it has just started and does not vote yet".to_owned());
                }
                let request: VoteRequest<TypeConfig> = decode_request(payload)?;
                guard.check_candidate(request.vote.leader_id.node_id, request.last_log_id)?;
                if message_type == message_type::VOTE {
                    encode_response(raft.vote(request).await)
                } else {
                    encode_response(raft.pre_vote(request).await)
                }
            }
            message_type::TRANSFER_LEADER => {
                guard.check_leading()?;
                encode_response(raft.handle_transfer_leader(decode_request(payload)?).await)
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
        // A leader of an earlier release sends no offset.
        let offset = decode::<(InstallSnapshotRequest, u64)>(request).map_or(0, |(_, offset)| offset);
        let request: InstallSnapshotRequest = decode_request(request)?;
        self.rollback_guard.check_leader(request.vote.leader_id.node_id)?;
        let node = Arc::clone(&self);
        let announced = request.clone();
        let loaded = tokio::task::spawn_blocking(move || node.load_snapshot(&announced, offset, chunks));
        let snapshot = Snapshot {
            meta: request.meta,
            snapshot: loaded.await.map_err(|panic| panic.to_string())??,
        };
        let installed = self.raft.install_full_snapshot(request.vote, snapshot).await;
        self.snapshots.transfer.end();
        // openraft may have ignored the snapshot. Deleting the loaded state blocks.
        if let Some(unused) = self.snapshots.loaded().take() {
            tokio::task::spawn_blocking(move || drop(unused));
        }
        encode_response(installed)
    }

    /// Does everything that can fail before the installation, because an error during the installation stops the node. Deletes a file
    /// that it refuses. Blocking.
    fn load_snapshot(
        &self,
        announced: &InstallSnapshotRequest,
        offset: u64,
        chunks: mpsc::Receiver<Result<Bytes, String>>,
    ) -> Result<PathBuf, String> {
        let path = self.snapshots.incoming();
        let progress = SnapshotProgress {
            received: offset,
            total: announced.bytes,
        };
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
