//! Snapshots that operators request, and the time of the last backup.

use std::path::PathBuf;
use std::time::Duration;

use portcullis_model::auth::{BoxFuture, Clock as _, Timestamp};

use super::error::ClusterError;
use super::handle::Cluster;
use crate::raft::SnapshotTaken;

/// A large store needs minutes to write its snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);

impl Cluster {
    pub fn take_snapshot(&self) -> BoxFuture<'_, Result<SnapshotTaken, ClusterError>> {
        Box::pin(async move {
            self.inner.initialized()?;
            Ok(self.inner.raft.take_snapshot(SNAPSHOT_TIMEOUT).await?)
        })
    }

    /// Takes a snapshot, and opens its file.
    pub async fn open_backup(&self) -> Result<(SnapshotTaken, tokio::fs::File), ClusterError> {
        let taken = self.take_snapshot().await?;
        let file = self.inner.raft.open_snapshot(taken.index).await;
        let file = file.map_err(|error| ClusterError::Refused(format!("{error}: ask another node")))?;
        Ok((taken, file))
    }

    /// Records that this node has sent a complete backup.
    pub async fn record_backup(&self) {
        let Timestamp(millis) = self.inner.clock.now();
        let seconds = millis / 1000;
        if let Err(error) = tokio::fs::write(self.backup_time_file(), seconds.to_string()).await {
            tracing::warn!(%error, "time of the backup not stored");
        }
    }

    /// When this node last sent a backup, in seconds since 1970.
    pub fn last_backup(&self) -> Option<u64> {
        std::fs::read_to_string(self.backup_time_file()).ok()?.parse().ok()
    }

    fn backup_time_file(&self) -> PathBuf {
        self.inner.keys.root_file.with_file_name("last-backup")
    }
}
