//! Moves the leadership to a voter that a majority can call.
//!
//! Raft needs only the calls of the leader. But a follower must also call the leader, to forward writes and to confirm its freshness.
//! So a leader can keep its quorum while all other nodes become stale.
//!
//! A voter is *connected* if calls work both ways between it and a majority. The voters tell each other whether they are, in the
//! responses to their reports. A voter that is not connected, and knows one that is, does not campaign, and hands over if it leads.
//! If a majority can call each other, a leader with a quorum reaches one of them. If no voter is connected, the leader stays.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use portcullis_client::pb::v1::NodeRole;
use portcullis_store::disk::DiskState;

use super::background::ticks_every;
use super::handle::Inner;
use crate::raft::Membership;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// After a fault or a stall of this node, the responses of all voters are current within this many checks.
const CHECKS: u32 = 8;
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs until the cluster is dropped.
pub(super) async fn keep_watching(inner: Weak<Inner>) {
    let mut ticks = ticks_every(CHECK_INTERVAL);
    let mut checks = 0_u32;
    let mut left_term = None;
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        let status = inner.raft.status();
        let better = inner.better_leader(&status.membership);
        inner.raft.set_better_candidate(better.is_some());
        checks = if better.is_some() { checks.saturating_add(1) } else { 0 };
        let is_certain = checks >= CHECKS;
        inner.readiness.has_better_leader.store(is_certain, Ordering::Relaxed);

        if is_certain && status.role == NodeRole::Leader && left_term != Some(status.term) {
            left_term = Some(status.term);
            let address = &inner.addresses.peer;
            tracing::warn!(
                address,
                to = better,
                "the voters cannot reach this node: handing leadership over"
            );
            // The heartbeats end with the transfer, so the others elect a leader even if its request is lost.
            let _unconfirmed = inner.raft.transfer_leadership(better, TRANSFER_TIMEOUT).await;
        }
    }
}

impl Inner {
    /// Whether this node would serve a majority as the leader.
    pub(super) fn can_lead(&self) -> bool {
        let membership = self.raft.status().membership;
        membership.voters.contains(&self.node_id)
            && self.is_connected(&membership)
            && self.raft.require_complete_log().is_ok()
            && self.raft.disk().state() == DiskState::Sufficient
            && !self.raft.journal().hangs()
    }

    fn is_connected(&self, membership: &Membership) -> bool {
        membership.has_majority(|id| id == self.node_id || self.links.works_both_ways(id))
    }

    /// Returns `None` if this node is connected, or has no vote.
    fn better_leader(&self, membership: &Membership) -> Option<u64> {
        if !membership.voters.contains(&self.node_id) || self.is_connected(membership) {
            return None;
        }
        membership.voters.iter().copied().find(|id| self.links.can_lead(*id))
    }
}
