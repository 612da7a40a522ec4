//! Almost full disks: the cluster refuses writes that take space, and a leader without space hands leadership over.

use std::collections::BTreeSet;
use std::time::Duration;

use portcullis_client::pb::v1::NodeRole;
use portcullis_model::auth::Clock as _;
use portcullis_store::Command;
use portcullis_store::disk::DiskState;

use crate::error::ClusterError;
use crate::handle::Inner;

const TRANSFER_TIMEOUT: Duration = Duration::from_millis(900);

impl Inner {
    /// Refuses a command that takes disk space while this leader, or a majority of the voters, has too little.
    pub(crate) fn check_disk_space(&self, command: &Command) -> Result<(), ClusterError> {
        let own = self.raft.disk().state();
        let mut low = self.reports.low_disks();
        // The last report of this node can be older than the state of its disk.
        if own == DiskState::Sufficient {
            low.remove(&self.node_id);
        } else {
            low.insert(self.node_id);
        }
        if low.is_empty() || (own != DiskState::Full && command.is_allowed_on_low_disk()) {
            return Ok(());
        }
        let voters = self.raft.status().membership.voters;
        if can_write(self.node_id, &voters, &low) {
            Ok(())
        } else {
            Err(ClusterError::DiskFull(low.intersection(&voters).copied().collect()))
        }
    }

    /// If this node leads on a low disk, hands leadership to the voter with the longest log that has enough space.
    pub(crate) async fn leave_low_disk(&self) {
        let raft = &self.raft;
        let status = raft.status();
        if status.role != NodeRole::Leader || raft.disk().state() == DiskState::Sufficient {
            return;
        }
        let mut others = status.membership.voters;
        others.remove(&self.node_id);
        let Some(to) = self.reports.best_successor(&others, self.clock.instant()) else {
            return;
        };
        tracing::warn!(to, "disk almost full: handing leadership over");
        if let Err(error) = raft.transfer_leadership(Some(to), TRANSFER_TIMEOUT).await {
            tracing::warn!(%error, "leadership not handed over");
        }
    }
}

/// Whether the leader and a majority of the voters have space.
fn can_write(leader: u64, voters: &BTreeSet<u64>, low: &BTreeSet<u64>) -> bool {
    !low.contains(&leader) && voters.difference(low).count() > voters.len() / 2
}

#[cfg(test)]
mod tests {
    use super::can_write;

    #[test]
    fn writes_need_space_on_the_leader_and_a_majority_of_the_voters() {
        let voters = [1, 2, 3].into();
        assert!(can_write(1, &voters, &[].into()));
        assert!(can_write(1, &voters, &[2].into()));
        assert!(can_write(1, &voters, &[2, 4].into()), "node 4 does not vote");
        assert!(!can_write(1, &voters, &[1].into()));
        assert!(!can_write(1, &voters, &[2, 3].into()));
    }
}
