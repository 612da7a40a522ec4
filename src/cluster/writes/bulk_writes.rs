//! Slows imports, changes of many users, re-encryption and last logins down to the pace of the slowest connected member.
//!
//! A member applies the log in order. With minutes of bulk writes ahead of it, it would get a revocation as late, and become
//! stale. So the leader admits a bulk write only while that member lacks less than it has received in the last second. Other writes
//! never wait here. A member that is absent, not ready or far behind delays nothing.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::Clock as _;
use portcullis_store::Command;
use portcullis_store::command::UserEdit;
use tokio::time::{Instant, timeout};

use crate::background::ticks_every;
use crate::handle::{Cluster, Inner};

/// A smaller write takes about a tenth of a second on 1 Mbit/s.
const MIN_BYTES: usize = 16 << 10;
/// The longest wait of one write, which can be behind those of several imports.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(120);
const WINDOW: Duration = Duration::from_secs(1);
/// A member that has not received a write after this time counts as far behind.
const PATIENCE: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Operators are told when writes have waited this long for one member, with no longer pause than [`DELAY_ENDS_AFTER`].
const REPORTED_DELAY: Duration = Duration::from_secs(10);
const DELAY_ENDS_AFTER: Duration = Duration::from_secs(2);

/// These values stand in place of the revision of a write.
const NOT_COMMITTED_YET: u64 = u64::MAX;
const FAILED: u64 = 0;

/// Whether a write is one of a long series that no client waits for. `bytes` is the size of its entry.
pub(crate) fn is_bulk(command: &Command, bytes: usize) -> bool {
    let is_of_series = match command.without_twins() {
        Command::ImportUsers(_)
        | Command::BootstrapUsers(_)
        | Command::RewriteRecords(_)
        | Command::RecordLogins(_) => true,
        // A change that cuts clients off must not wait.
        Command::EditUsers(change) => !matches!(change.edit, UserEdit::SetDisabled(true)),
        Command::RotateUsers(rotation) => rotation.overlap_ms > 0,
        _ => false,
    };
    is_of_series && bytes >= MIN_BYTES
}

#[derive(Default)]
pub(crate) struct BulkWrites {
    /// The writes are admitted in the order of their arrival.
    turn: tokio::sync::Mutex<()>,
    backlog: Mutex<Backlog>,
}

#[derive(Default)]
struct Backlog {
    /// The writes of the last [`PATIENCE`], oldest first.
    writes: VecDeque<AdmittedWrite>,
    /// The newest revision among the older writes.
    overdue_revision: u64,
    delay: Option<Delay>,
}

struct AdmittedWrite {
    at: Instant,
    bytes: usize,
    revision: Arc<AtomicU64>,
}

/// The writes wait for this member.
struct Delay {
    node: u64,
    since: Instant,
    until: Instant,
}

/// A member, and the last revision that it has received.
#[derive(Clone, Copy)]
struct MemberProgress {
    node: u64,
    revision: u64,
}

/// Lets one write into the log. The write counts as failed if this is dropped before [`Self::committed`].
pub(crate) struct Admission(Arc<AtomicU64>);

impl Admission {
    pub(crate) fn committed(self, revision: u64) {
        self.0.store(revision, Ordering::Relaxed);
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let _is_committed = self
            .0
            .compare_exchange(NOT_COMMITTED_YET, FAILED, Ordering::Relaxed, Ordering::Relaxed);
    }
}

impl AdmittedWrite {
    fn revision(&self) -> u64 {
        self.revision.load(Ordering::Relaxed)
    }
}

impl Backlog {
    fn add(&mut self, bytes: usize, now: Instant) -> Admission {
        let revision = Arc::new(AtomicU64::new(NOT_COMMITTED_YET));
        self.writes.push_back(AdmittedWrite {
            at: now,
            bytes,
            revision: Arc::clone(&revision),
        });
        Admission(revision)
    }

    fn has_room(&mut self, members: &[MemberProgress], now: Instant) -> bool {
        while let Some(old) = self.writes.pop_front_if(|write| now - write.at > PATIENCE) {
            if old.revision() != NOT_COMMITTED_YET {
                self.overdue_revision = self.overdue_revision.max(old.revision());
            }
        }
        let keeping_up = members.iter().filter(|member| member.revision >= self.overdue_revision);
        let Some(&slowest) = keeping_up.min_by_key(|member| member.revision) else {
            return true;
        };

        let mut missing = 0;
        let mut received = 0;
        let mut lacks_committed = false;
        for write in self.writes.iter().filter(|write| write.revision() != FAILED) {
            if write.revision() > slowest.revision {
                missing += write.bytes;
                lacks_committed |= write.revision() != NOT_COMMITTED_YET;
            } else if now - write.at <= WINDOW {
                received += write.bytes;
            }
        }
        let has_room = missing == 0 || missing < received;
        if !has_room && lacks_committed {
            self.note_delay(slowest.node, now);
        }
        has_room
    }

    /// Several members on equal lines take turns as the slowest, so the delay goes on when its member changes.
    fn note_delay(&mut self, node: u64, now: Instant) {
        let running = self.delay.take().filter(|delay| now - delay.until <= DELAY_ENDS_AFTER);
        self.delay = Some(Delay {
            node,
            since: running.map_or(now, |delay| delay.since),
            until: now,
        });
    }

    fn slow_node(&self, now: Instant) -> Option<u64> {
        let delay = self.delay.as_ref()?;
        (now - delay.until <= DELAY_ENDS_AFTER && delay.until - delay.since >= REPORTED_DELAY).then_some(delay.node)
    }
}

impl BulkWrites {
    /// The member for which the writes have been waiting for some time.
    pub(crate) fn slow_node(&self) -> Option<u64> {
        self.backlog.lock().slow_node(Instant::now())
    }
}

impl Cluster {
    /// The member for which the leader has been delaying bulk writes for some time.
    pub fn slow_node(&self) -> Option<u64> {
        let inner = &self.inner;
        let reported = || inner.reports.slow_node(inner.raft.leader()?, inner.clock.instant());
        inner.bulk_writes.slow_node().or_else(reported)
    }
}

impl Inner {
    /// Waits until the members have room for a write of this size. After `patience` the write is admitted all the same.
    pub(crate) async fn admit_bulk_write(&self, bytes: usize, patience: Duration) -> Admission {
        let bulk = &self.bulk_writes;
        let room = async {
            let turn = bulk.turn.lock().await;
            let mut ticks = ticks_every(CHECK_INTERVAL);
            loop {
                let members = self.connected_members();
                if bulk.backlog.lock().has_room(&members, Instant::now()) {
                    return turn;
                }
                ticks.tick().await;
            }
        };
        let _turn = timeout(patience, room).await;
        bulk.backlog.lock().add(bytes, Instant::now())
    }

    fn connected_members(&self) -> Vec<MemberProgress> {
        let now = self.clock.instant();
        let unreached = self.links.unreached();
        let mut members = Vec::new();
        for (node, revision) in self.raft.replicated() {
            if node != self.node_id && !unreached.contains(&node) && self.reports.takes_writes(node, now) {
                members.push(MemberProgress { node, revision });
            }
        }
        members
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCH: usize = 250_000;

    fn member_at(revision: u64) -> [MemberProgress; 1] {
        [MemberProgress { node: 2, revision }]
    }

    #[test]
    fn a_slow_member_lacks_one_write_at_most_and_is_named() {
        let mut backlog = Backlog::default();
        let mut now = Instant::now();
        for revision in 1..=8 {
            assert!(backlog.has_room(&member_at(revision - 1), now));
            backlog.add(BATCH, now).committed(revision);
            for _ in 0..2 {
                assert!(!backlog.has_room(&member_at(revision - 1), now));
                now += Duration::from_secs(1);
            }
        }
        assert_eq!(backlog.slow_node(now), Some(2));
        assert_eq!(backlog.slow_node(now + 2 * DELAY_ENDS_AFTER), None);
    }

    #[test]
    fn a_quick_member_can_lack_many_writes() {
        let mut backlog = Backlog::default();
        let now = Instant::now();
        for revision in 1..=19 {
            backlog.add(BATCH, now).committed(revision);
        }
        assert!(backlog.has_room(&member_at(10), now));
        assert!(!backlog.has_room(&member_at(9), now));
    }

    #[test]
    fn neither_a_failed_write_nor_a_stuck_member_delays_for_ever() {
        let mut backlog = Backlog::default();
        let now = Instant::now();
        let admission = backlog.add(BATCH, now);
        assert!(!backlog.has_room(&member_at(0), now));
        drop(admission);
        assert!(backlog.has_room(&member_at(0), now));

        backlog.add(BATCH, now).committed(1);
        let later = now + PATIENCE + WINDOW;
        backlog.add(BATCH, later).committed(2);
        assert!(backlog.has_room(&member_at(0), later));
        assert!(
            !backlog.has_room(&member_at(1), later),
            "it counts again when it has caught up"
        );
    }
}
