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

use portcullis_client::pb::peer::v1::LinkState;
use portcullis_client::pb::v1::NodeRole;
use portcullis_store::disk::DiskState;

use crate::background::ticks_every;
use crate::handle::Inner;
use crate::raft::Membership;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// After a fault or a stall of this node, the responses of all voters are current within this many checks.
const CHECKS: u32 = 8;
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs until the cluster is dropped.
pub(crate) async fn keep_watching(inner: Weak<Inner>) {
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
                "another voter can serve more nodes: handing leadership over"
            );
            // The heartbeats end with the transfer, so the others elect a leader even if its request is lost.
            let _unconfirmed = inner.raft.transfer_leadership(better, TRANSFER_TIMEOUT).await;
        }
    }
}

impl Inner {
    /// The response to a report. A node without its journal can neither vote nor take entries, so it counts like one without links.
    pub(crate) fn link_state(&self, caller: u64) -> LinkState {
        LinkState {
            reaches_caller: self.links.works(caller) && !self.raft.journal().is_displaced(),
            can_lead: self.can_lead(),
        }
    }

    /// Whether this node would serve a majority as the leader.
    fn can_lead(&self) -> bool {
        let membership = self.raft.status().membership;
        membership.voters.contains(&self.node_id)
            && self.is_connected(&membership)
            && self.raft.require_complete_log().is_ok()
            && self.raft.disk().state() == DiskState::Sufficient
            && !self.raft.journal().hangs()
    }

    fn is_connected(&self, membership: &Membership) -> bool {
        !self.raft.journal().is_displaced()
            && membership.has_majority(|id| id == self.node_id || self.links.works_both_ways(id))
    }

    /// Returns `None` if this node is connected, or has no vote.
    pub(crate) fn better_leader(&self, membership: &Membership) -> Option<u64> {
        if !membership.voters.contains(&self.node_id) || self.is_connected(membership) {
            return None;
        }
        membership.voters.iter().copied().find(|id| self.links.can_lead(*id))
    }
}
