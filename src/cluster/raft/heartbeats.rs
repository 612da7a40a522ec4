//! Sends the heartbeats of the leader.
//!
//! openraft has one value for the interval of heartbeats and for their timeout, so a node that is further away than the interval
//! would never count as answering. That value is therefore only the timeout here, and this task sets the interval.

use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use tokio::time::MissedTickBehavior;

use super::types::Raft;

/// Runs until consensus ends.
pub(super) async fn run(raft: Raft, period: Duration) {
    // An interval of zero would be a busy loop.
    let mut ticks = tokio::time::interval(period.max(Duration::from_millis(1)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let is_leader = raft.metrics().borrow_watched().state == ServerState::Leader;
        if is_leader && raft.trigger().heartbeat().await.is_err() {
            return;
        }
    }
}
