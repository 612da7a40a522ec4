//! Hands leadership over if this node leads, but the other voters cannot call it.
//!
//! Such a leader still sends its heartbeats, so no voter starts an election. But no other node can forward a write or confirm its
//! freshness, and so all of them would become stale. It does not hear of its successor either, so it is not ready until it can be
//! called again. Meanwhile it can win another election, and then hands over once more.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use portcullis_client::pb::v1::NodeRole;
use portcullis_model::auth::Clock as _;

use super::background::ticks_every;
use super::handle::Inner;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A stall of this node also leaves it without reports, but those arrive within this many checks.
const CHECKS: u32 = 3;
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs until the cluster is dropped.
pub(super) async fn keep_watching(inner: Weak<Inner>) {
    let mut ticks = ticks_every(CHECK_INTERVAL);
    let mut unreached_checks = 0;
    let mut left_term = None;
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        let has_left = &inner.readiness.has_left_as_unreached_leader;
        let status = inner.raft.status();
        let leads = status.role == NodeRole::Leader;
        let is_concerned = leads || left_term.is_some();
        if !is_concerned || !inner.is_unreached_by(status.membership.voters) {
            left_term = None;
            unreached_checks = 0;
            has_left.store(false, Ordering::Relaxed);
            continue;
        }
        if unreached_checks < CHECKS {
            unreached_checks += 1;
            continue;
        }
        if !leads || left_term == Some(status.term) {
            continue;
        }
        left_term = Some(status.term);
        has_left.store(true, Ordering::Relaxed);

        let address = &inner.addresses.peer;
        tracing::warn!(address, "the voters cannot reach this node: handing leadership over");
        // The heartbeats end with the transfer, so the others elect a leader even if its request is lost.
        let _unconfirmed = inner.raft.transfer_leadership(None, TRANSFER_TIMEOUT).await;
    }
}

impl Inner {
    fn is_unreached_by(&self, voters: BTreeSet<u64>) -> bool {
        let now = self.clock.instant();
        let mut others = voters;
        others.remove(&self.node_id);
        needs_other_leader(
            &others,
            |id| self.links.has_taken_last_report(id),
            |id| self.reports.is_answering(id, now),
        )
    }
}

/// Whether the leader hears from no majority, although the other voters that run are one without it.
fn needs_other_leader(others: &BTreeSet<u64>, runs: impl Fn(u64) -> bool, is_heard: impl Fn(u64) -> bool) -> bool {
    let voters = others.len() + 1;
    let majority = voters / 2 + 1;
    let running = others.iter().filter(|id| runs(**id)).count();
    let heard = others.iter().filter(|id| is_heard(**id)).count();
    heard + 1 < majority && running >= majority
}

#[cfg(test)]
mod tests {
    use super::needs_other_leader;

    #[test]
    fn a_leader_leaves_only_if_the_others_can_elect_a_better_one() {
        let of_five = [2, 3, 4, 5].into();
        assert!(needs_other_leader(&of_five, |_| true, |id| id == 2));
        assert!(needs_other_leader(&of_five, |id| id < 5, |_| false));
        assert!(!needs_other_leader(&of_five, |_| true, |id| id < 4));
        assert!(!needs_other_leader(&of_five, |id| id < 4, |_| false));
        assert!(!needs_other_leader(&[2].into(), |_| true, |_| false));
        assert!(!needs_other_leader(&[].into(), |_| true, |_| false));
    }
}
