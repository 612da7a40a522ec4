//! Decides whether this node takes part in a pre-vote, with which each election begins.
//!
//! openraft starts its election timer before a vote is on disk. On slow disks, each campaign would so overtake the one before. A node
//! therefore neither asks for a pre-vote nor grants one while it saves a vote, and for an election timeout afterwards.
//!
//! A candidate also abstains while its voters save theirs. A node with a longer log refuses it and so has nothing to save. With the
//! candidate's pre-vote, that node would begin a term that deposes the winner at once.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use openraft::raft::VoteResponse;
use parking_lot::Mutex;
use portcullis_store::journal::Journal;

use super::types::{TypeConfig, Vote};

#[derive(Clone, Copy)]
enum DiskWait {
    None,
    Running,
    EndedAt(Instant),
}

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct PreVotes {
    journal: Journal,
    election_timeout: Duration,
    last_wait: Arc<Mutex<DiskWait>>,
    awaited_votes: Arc<AtomicUsize>,
    has_better_candidate: Arc<AtomicBool>,
}

impl PreVotes {
    pub(super) fn new(journal: Journal, election_timeout: Duration) -> Self {
        Self {
            journal,
            election_timeout,
            last_wait: Arc::new(Mutex::new(DiskWait::None)),
            awaited_votes: Arc::default(),
            has_better_candidate: Arc::default(),
        }
    }

    /// Runs a write for which openraft waits, and during which it handles no message.
    pub(super) async fn pause_during<T>(&self, write: impl Future<Output = T>) -> T {
        *self.last_wait.lock() = DiskWait::Running;
        let result = write.await;
        *self.last_wait.lock() = DiskWait::EndedAt(Instant::now());
        result
    }

    /// Waits for the response of a voter. The pause ends after `limit`, so that a silent voter does not prevent the next election.
    /// openraft never cancels this wait.
    pub(super) async fn pause_for_voter<T>(&self, limit: Duration, response: impl Future<Output = T>) -> T {
        let mut response = pin!(response);
        self.awaited_votes.fetch_add(1, Ordering::Relaxed);
        let timely = tokio::time::timeout(limit, &mut response).await;
        self.awaited_votes.fetch_sub(1, Ordering::Relaxed);
        match timely {
            Ok(response) => response,
            Err(_) => response.await,
        }
    }

    /// The leader for which this node has waited is gone, so no election needs more time.
    pub(super) fn end_pause(&self) {
        let mut last_wait = self.last_wait.lock();
        if matches!(*last_wait, DiskWait::EndedAt(_)) {
            *last_wait = DiskWait::None;
        }
    }

    pub(super) fn set_better_candidate(&self, exists: bool) {
        self.has_better_candidate.store(exists, Ordering::Relaxed);
    }

    pub(super) fn may_grant(&self) -> bool {
        let is_pausing = match *self.last_wait.lock() {
            DiskWait::None => false,
            DiskWait::Running => true,
            DiskWait::EndedAt(end) => end.elapsed() < self.election_timeout,
        };
        let awaits_votes = self.awaited_votes.load(Ordering::Relaxed) > 0;
        let can_save_vote = !self.journal.hangs() && !self.journal.is_displaced();
        !is_pausing && !awaits_votes && can_save_vote
    }

    pub(super) fn may_ask(&self) -> bool {
        self.may_grant() && !self.has_better_candidate.load(Ordering::Relaxed)
    }
}

/// A refusal from which the candidate learns nothing. Unlike an error, openraft does not log it.
pub(super) fn abstention() -> VoteResponse<TypeConfig> {
    VoteResponse::new(Vote::new(0, 0), None, false)
}
