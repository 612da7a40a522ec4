//! What this node knows of each other node that it copies from.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{Origin, Timestamp};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::pace::Pace;
use super::progress::{DirectSource, Moment, Progress};

/// If a node has not answered for this time, the others are asked for its entries.
pub(super) const SILENCE: Duration = Duration::from_millis(2500);
const GIVEN_UP_AFTER: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(in crate::login) struct Peers {
    by_id: Mutex<BTreeMap<u64, Arc<Peer>>>,
    last_moment: AtomicU64,
}

#[derive(Default)]
pub(super) struct Peer {
    pub(super) id: u64,
    /// This is locked during a round, so that the questions which arrive meanwhile share the next one.
    pub(super) progress: tokio::sync::Mutex<Progress>,
    pub(super) state: Mutex<PeerState>,
    /// Ends the wait for the next round.
    pub(super) restarted: Notify,
}

#[derive(Default)]
pub(super) struct PeerState {
    pub(super) pace: Pace,
    /// This is unset before the first answer, and after a failure.
    pub(super) last_answer: Option<Answer>,
    /// When the last round began that has read the node to its end, logins included.
    pub(super) complete_as_of: Moment,
    /// Whether a round has ended since this node has started, also by a failure.
    pub(super) has_had_round: bool,
    pub(super) first_copy: FirstCopy,
    /// Whether the last round, question or sending has ended in time. Questions wait only for such nodes.
    pub(super) is_prompt: bool,
    /// For the digest of each API key, when the node has last remembered a login of it.
    pub(super) served_keys: HashMap<u64, Timestamp>,
    /// The process that has last asked this node.
    asking_run: Origin,
}

/// How far this process has read another node for the first time.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum FirstCopy {
    #[default]
    NoAnswer,
    Running {
        last_page_at: Instant,
    },
    Complete,
}

#[derive(Clone, Copy)]
pub(super) struct Answer {
    pub(super) run: Origin,
    pub(super) at: Instant,
}

impl PeerState {
    pub(super) fn note_page(&mut self, has_more: bool) {
        if !has_more {
            self.first_copy = FirstCopy::Complete;
        } else if self.first_copy != FirstCopy::Complete {
            self.first_copy = FirstCopy::Running {
                last_page_at: Instant::now(),
            };
        }
    }

    pub(super) fn direct_source(&self) -> Option<DirectSource> {
        let answer = self.last_answer.filter(|answer| answer.at.elapsed() < SILENCE)?;
        Some(DirectSource {
            run: answer.run,
            complete_as_of: self.complete_as_of,
        })
    }
}

impl Peers {
    pub(super) fn now(&self) -> Moment {
        Moment(self.last_moment.fetch_add(1, Ordering::SeqCst) + 1)
    }

    pub(super) fn all(&self) -> Vec<Arc<Peer>> {
        self.by_id.lock().values().cloned().collect()
    }

    /// A node that fails in the middle of its copy is no longer awaited if another one has passed its entries on.
    pub(super) fn is_first_copy_running(&self) -> bool {
        let copies: Vec<_> = self.all().iter().map(|peer| peer.state.lock().first_copy).collect();
        let has_other_source = copies.contains(&FirstCopy::Complete);
        copies.iter().any(|copy| match copy {
            FirstCopy::Running { last_page_at } => !has_other_source || last_page_at.elapsed() < GIVEN_UP_AFTER,
            FirstCopy::NoAnswer | FirstCopy::Complete => false,
        })
    }

    pub(super) fn has(&self, peer: &Arc<Peer>) -> bool {
        self.by_id
            .lock()
            .get(&peer.id)
            .is_some_and(|known| Arc::ptr_eq(known, peer))
    }

    pub(super) fn set_members(&self, ids: &[u64]) {
        let mut by_id = self.by_id.lock();
        by_id.retain(|id, _| ids.contains(id));
        for &id in ids {
            by_id
                .entry(id)
                .or_insert_with(|| Arc::new(Peer { id, ..Peer::default() }));
        }
    }

    /// A node that has started again must not wait for the backoff of the others.
    pub(super) fn note_request(&self, node: u64, run: Origin) {
        let Some(peer) = self.by_id.lock().get(&node).cloned() else {
            return;
        };
        if std::mem::replace(&mut peer.state.lock().asking_run, run) != run {
            peer.restarted.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_copy_that_breaks_off_is_awaited_until_another_node_has_been_read() {
        let peers = Peers::default();
        peers.set_members(&[2, 3]);
        let note_page = |place: usize, has_more| peers.all()[place].state.lock().note_page(has_more);
        assert!(!peers.is_first_copy_running());
        note_page(0, true);
        tokio::time::advance(GIVEN_UP_AFTER).await;
        assert!(peers.is_first_copy_running());
        note_page(1, false);
        note_page(1, true);
        assert!(!peers.is_first_copy_running());
    }
}
