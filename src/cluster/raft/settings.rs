//! Timers and limits of consensus.

use std::sync::Arc;

use openraft::{Config, SnapshotPolicy};
use serde::{Deserialize, Serialize};

use super::error::ProposeError;

/// The time limit for sending a snapshot, in milliseconds. A transfer without progress ends much earlier.
const SNAPSHOT_TRANSFER_MS: u64 = 600_000;

/// Timers and limits of consensus.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// How often the leader sends heartbeats, in milliseconds.
    pub heartbeat_ms: u64,
    /// How long a node waits for the response to a heartbeat or a pre-vote, in milliseconds. Entries and votes get more time on
    /// slow disks.
    pub election_min_ms: u64,
    /// After this time without a call of its leader, a follower starts an election. A failed one is repeated after a random time
    /// between both.
    pub election_max_ms: u64,
    /// A snapshot is taken after this many entries.
    pub snapshot_entries: u64,
    /// A snapshot is also taken after this many bytes of log. After a snapshot of more than 8 MiB, the log must also have reached its size.
    pub snapshot_bytes: u64,
    /// Entries that are kept behind a snapshot, for followers that lag a little.
    pub keep_entries: u64,
    /// The size limit of a proposal, in bytes.
    pub max_proposal_bytes: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            heartbeat_ms: 150,
            election_min_ms: 750,
            election_max_ms: 1500,
            snapshot_entries: 50_000,
            snapshot_bytes: 64 << 20,
            keep_entries: 10_000,
            max_proposal_bytes: 1 << 20,
        }
    }
}

impl Settings {
    /// Fails if openraft refuses the settings.
    pub(super) fn to_config(&self) -> Result<Arc<Config>, ProposeError> {
        let snapshot_entries = self.snapshot_entries.max(1);
        let config = Config {
            cluster_name: "portcullis".to_owned(),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_min_ms,
            election_timeout_max: self.election_max_ms,
            // A node that was cut off must not depose a working leader when it comes back.
            enable_pre_vote: Some(true),
            // A leader without a quorum falls silent for this time, because its heartbeats would keep the followers that it still
            // reaches from electing another one. This is the shortest time that openraft allows.
            quorum_loss_probe_interval: Some(self.election_max_ms.saturating_mul(2)),
            // A restarted leader would campaign before `RollbackGuard` has checked its log.
            enable_leader_restore: Some(false),
            // `RollbackGuard` enables elections once the log is known to be complete.
            enable_elect: false,
            // In a cluster of two, a follower that was restored from an older copy gets the missing entries again. Without this the
            // leader would insist that the follower still has them.
            allow_log_reversion: Some(true),
            install_snapshot_timeout: SNAPSHOT_TRANSFER_MS,
            max_payload_entries: 1024,
            // `compaction` decides, because it knows the sizes.
            snapshot_policy: SnapshotPolicy::Never,
            // `compaction` also purges, because openraft would do that in one commit of any size.
            max_in_snapshot_log_to_keep: u64::MAX,
            // Must be more than the distance between snapshots.
            replication_lag_threshold: snapshot_entries.saturating_mul(2),
            backoff: Some("50ms 100ms 200ms".to_owned()),
            ..Config::default()
        };
        let config = config.validate();
        config
            .map(Arc::new)
            .map_err(|error| ProposeError::Refused(format!("`raft` settings: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_election_timeout_must_exceed_the_heartbeat() {
        assert!(Settings::default().to_config().is_ok());
        let settings = Settings {
            election_min_ms: 100,
            ..Settings::default()
        };
        assert!(matches!(settings.to_config(), Err(ProposeError::Refused(_))));
    }
}
