//! Starts an election as soon as it can succeed.
//!
//! A follower supports no candidate during its lease, which lasts for `election_max_ms` after its leader's last call. openraft then
//! waits for a random time as well, although its votes cannot split: of two candidates in a term, the higher id counts. So this
//! task campaigns when the lease ends. It ends the lease early if the leader is silent and its machine refuses connections.
//!
//! A mistake costs at most an election. No read relies on a lease, and a campaign begins with a pre-vote, which the voters refuse
//! while they hear the leader.

use std::future::pending;
use std::time::Duration;

use openraft::ServerState;
use openraft::alias::SerdeInstantOf;
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::TransferLeaderRequest;

use super::pre_votes::PreVotes;
use super::settings::Settings;
use super::types::{Raft, TypeConfig, Vote};
use crate::wire::Transport;

const TICK_MS: u64 = 50;
/// The other voters notice the loss a moment later, so a campaign is repeated.
const CAMPAIGN_INTERVAL_MS: u64 = 100;
/// The follower tries the leader's port each time that it has missed this many heartbeats.
const MISSED_HEARTBEATS: u64 = 2;

#[derive(Clone)]
pub(super) struct LeaderWatch<T> {
    pub(super) raft: Raft,
    pub(super) transport: T,
    pub(super) settings: Settings,
    pub(super) pre_votes: PreVotes,
}

#[derive(Clone, Copy, PartialEq)]
struct LastCall {
    leader: Vote,
    at: SerdeInstantOf<TypeConfig>,
}

impl<T: Transport> LeaderWatch<T> {
    /// Runs until the runtime ends.
    pub(super) async fn run(self) {
        loop {
            let last = self.last_call();
            tokio::select! {
                biased;
                () = self.until_other_than(last) => {}
                () = self.replace_leader_after(last) => {}
            }
        }
    }

    /// Returns `None` unless this node is a voter that follows a leader.
    fn last_call(&self) -> Option<LastCall> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Follower || !metrics.vote.committed {
            return None;
        }
        Some(LastCall {
            leader: metrics.vote,
            at: metrics.last_leader_contact?,
        })
    }

    /// Polls, because the metrics would wake this task for each write.
    async fn until_other_than(&self, last: Option<LastCall>) {
        while self.last_call() == last {
            run_for(TICK_MS).await;
        }
    }

    /// Never returns. If the campaigns fail, the timer of openraft goes on.
    async fn replace_leader_after(&self, last: Option<LastCall>) {
        let Some(call) = last else { return pending().await };
        tokio::select! {
            () = run_for(self.settings.election_max_ms) => {}
            () = self.end_lease_if_gone(call) => {}
        }
        for _ in 0..=self.settings.election_min_ms / CAMPAIGN_INTERVAL_MS {
            // A trigger does not ask whether `RollbackGuard` has enabled elections.
            if self.last_call() == last && self.raft.runtime_config().is_elect_enabled() {
                let begins_with_pre_vote = true;
                let _stopped = self.raft.trigger().elect(begins_with_pre_vote).await;
            }
            run_for(CAMPAIGN_INTERVAL_MS).await;
        }
        pending().await
    }

    /// Returns only when it has ended the lease.
    async fn end_lease_if_gone(&self, last: LastCall) {
        let leader = last.leader.leader_id.node_id;
        loop {
            run_for(self.settings.heartbeat_ms.saturating_mul(MISSED_HEARTBEATS)).await;
            let members = self.raft.metrics().borrow_watched().membership_config.clone();
            if let Some(member) = members.get_node(&leader)
                && self.transport.refuses_connections(&member.peer_node(leader)).await
                && self.last_call() == Some(last)
            {
                break;
            }
        }
        tracing::info!(leader, "the leader is silent, and its port is closed");
        self.pre_votes.end_pause();
        // A hand-over to another node than this one only ends the lease.
        let hand_over = TransferLeaderRequest::new(last.leader, leader, None);
        let _stopped = self.raft.handle_transfer_leader(hand_over).await;
    }
}

/// Waits in small steps, so that a pause of this process or its machine does not count as silence of the leader.
#[expect(clippy::disallowed_methods, reason = "the condition is that time has passed")]
async fn run_for(millis: u64) {
    for _ in 0..millis.div_ceil(TICK_MS) {
        tokio::time::sleep(Duration::from_millis(TICK_MS)).await;
    }
}
