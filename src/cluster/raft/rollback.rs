//! Detects a data folder that was restored from an older copy.
//!
//! Such a node has forgotten entries that it had acknowledged. With its vote, a node without these entries could become the leader,
//! and they would be lost. So the nodes remember a mark for each other: the last committed entry that a node is known to have had on
//! its disk. They exchange their marks once a second. A node whose log ends before its own mark was restored from an older copy.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use portcullis_model::tasks::VitalTask;
use portcullis_store::disk::{Disk, DiskState};
use portcullis_store::journal::Journal;
use serde::{Deserialize, Serialize};
use tokio::time::MissedTickBehavior;

use super::log_store::last_log_id;
use super::lost_entries::{LostEntries, contradicts, last_committed, replaces_committed};
use super::membership::has_majority;
use super::messages::message_type;
use super::types::{LogId, Metrics, Raft, TypeConfig, decode, decode_optional, encode, revision};
use crate::wire::{PeerNode, Transport};

/// How often marks are exchanged after the start.
const FAST_INTERVAL: Duration = Duration::from_millis(200);
/// Once the log is known to be complete, the interval is so many times longer.
const SLOW_FACTOR: u64 = 5;
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(900);
/// How long the only voter of a cluster waits after its start before it leads. Its data folder may be a copy from before other voters
/// joined. It does not know them, but each of them sends its marks once a second, or after [`RESPONSE_TIMEOUT`] if a node is down.
const ONLY_VOTER_DELAY: Duration = Duration::from_secs(2);

/// The marks that concern sender and receiver.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct MarksRequest {
    from: u64,
    senders_mark: Option<LogId>,
    receivers_mark: Option<LogId>,
    /// The voters that the sender knows. The receiver may not know them if its data folder is an older copy.
    voters: Vec<BTreeSet<u64>>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct MarksResponse {
    /// The mark of the node that sent the request.
    mark: Option<LogId>,
    /// Whether the responding node has itself lost acknowledged entries.
    is_rolled_back: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LogCheck {
    /// Too few voters have responded since the start.
    #[default]
    Pending,
    Complete,
    Failed(LostEntries),
}

/// How far an exchange of marks with all other nodes is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Round {
    Running,
    /// Each node has responded or has timed out.
    Finished,
}

#[derive(Default)]
struct GuardState {
    /// The marks of all nodes, including this one.
    marks: BTreeMap<u64, LogId>,
    /// The last response of each node since the start.
    responses: BTreeMap<u64, MarksResponse>,
    /// The nodes that have sent a request since the start.
    requests: BTreeSet<u64>,
    /// The voters according to the sender with the longest log.
    newest_voters: Vec<BTreeSet<u64>>,
    /// The mark of the sender of `newest_voters`.
    newest_voters_mark: Option<LogId>,
    /// The last committed revision of this node, once it is known that the cluster has lost that entry.
    only_copy: Option<u64>,
    check: LogCheck,
    /// The result that was last written to the log file.
    reported: LogCheck,
}

impl GuardState {
    fn raise_mark(&mut self, id: u64, mark: Option<LogId>) {
        if let Some(mark) = mark.max(self.marks.get(&id).copied()) {
            self.marks.insert(id, mark);
        }
    }

    fn record_request(&mut self, own_id: u64, request: &MarksRequest) {
        self.raise_mark(request.from, request.senders_mark);
        self.raise_mark(own_id, request.receivers_mark);
        self.requests.insert(request.from);
        if request.senders_mark >= self.newest_voters_mark {
            self.newest_voters_mark = request.senders_mark;
            self.newest_voters.clone_from(&request.voters);
        }
    }

    fn record_response(&mut self, own_id: u64, from: u64, response: MarksResponse) {
        self.raise_mark(own_id, response.mark);
        self.responses.insert(from, response);
    }

    /// Compares this node's log, which ends at `last`, with its mark. `has_waited`: all reachable nodes have responded, and others had
    /// the time to send a request.
    fn check_log(&self, own_id: u64, voters: &[BTreeSet<u64>], last: Option<LogId>, has_waited: bool) -> LogCheck {
        if let Some(committed) = self.only_copy {
            return LogCheck::Failed(LostEntries::OnlyCopy {
                node: own_id,
                committed,
            });
        }
        let mark = self.marks.get(&own_id).copied();
        // Log ids are ordered by term first: a log that ends at or after a committed entry contains it.
        if mark > last {
            let voters = if has_other_voters(own_id, voters) {
                voters
            } else {
                self.newest_voters.as_slice()
            };
            let is_rolled_back = |id: u64| self.responses.get(&id).is_some_and(|response| response.is_rolled_back);
            let is_complete = |id| id != own_id && !is_rolled_back(id);
            return LogCheck::Failed(LostEntries::OlderCopy {
                node: own_id,
                last: revision(last.as_ref()),
                acknowledged: revision(mark.as_ref()),
                are_resent: !has_majority(voters, is_complete),
            });
        }
        let is_new = last.is_none();
        let has_responded = |id| id == own_id || self.responses.contains_key(&id);
        if is_new || self.check == LogCheck::Complete || (has_waited && has_majority(voters, has_responded)) {
            LogCheck::Complete
        } else {
            LogCheck::Pending
        }
    }

    /// Writes a changed result to the log file.
    fn report(&mut self) {
        match (self.reported, self.check) {
            (LogCheck::Failed(old), LogCheck::Failed(new)) if old.has_same_remedy(new) => {}
            (_, LogCheck::Failed(lost)) => tracing::error!("this node does not vote or answer logins: {lost}"),
            (LogCheck::Failed(_), _) => tracing::info!("the leader has sent the missing entries"),
            _ => {}
        }
        self.reported = self.check;
    }
}

fn has_other_voters(own_id: u64, voters: &[BTreeSet<u64>]) -> bool {
    voters.iter().flatten().any(|voter| *voter != own_id)
}

/// Prevents a node that has lost acknowledged entries from voting and from acknowledging more.
#[derive(Clone)]
pub(super) struct RollbackGuard {
    own_id: u64,
    raft: Raft,
    journal: Journal,
    disk: Disk,
    started: Instant,
    state: Arc<Mutex<GuardState>>,
}

impl RollbackGuard {
    /// Enables elections at once if no other node has to be asked. `raft` must have loaded its state.
    pub(super) fn open(raft: &Raft, journal: &Journal, disk: &Disk) -> io::Result<Self> {
        let state = GuardState {
            marks: decode_optional(journal.contents()?.marks.as_ref())?.unwrap_or_default(),
            ..GuardState::default()
        };
        let guard = Self {
            own_id: journal.identity().node_id,
            raft: raft.clone(),
            journal: journal.clone(),
            disk: disk.clone(),
            started: Instant::now(),
            state: Arc::new(Mutex::new(state)),
        };
        guard.check_log(&mut guard.state.lock(), Round::Running);
        Ok(guard)
    }

    /// Exchanges marks with the other nodes until the runtime ends.
    pub(super) async fn run(self, transport: impl Transport) {
        // A panic can leave the marks half updated, and they decide whether this node votes.
        let _vital = VitalTask("rollback-guard");
        let mut saved = BTreeMap::new();
        let mut ticks = tokio::time::interval(FAST_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for round in 0..=u64::MAX {
            ticks.tick().await;
            if self.state.lock().check == LogCheck::Complete && !round.is_multiple_of(SLOW_FACTOR) {
                continue;
            }
            if let Err(error) = self.send_marks(&transport, &mut saved).await {
                tracing::warn!(%error, "cannot exchange log marks");
            }
        }
    }

    async fn send_marks(&self, transport: &impl Transport, saved: &mut BTreeMap<u64, LogId>) -> io::Result<()> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        self.state.lock().raise_mark(self.own_id, metrics.last_applied);
        // This also writes the applied entries to the disk, and only then they count.
        self.save(saved).await?;
        let senders_mark = metrics.last_applied.min(saved.get(&self.own_id).copied());
        let voters = metrics.membership_config.get_joint_config();
        let mut exchanges = Vec::new();
        let is_voter = |id: u64| voters.iter().any(|group| group.contains(&id));
        for (&id, member) in metrics.membership_config.nodes().filter(|(id, _)| **id != self.own_id) {
            // Only the responses of voters decide, so two learners spare their links.
            if !is_voter(self.own_id) && !is_voter(id) {
                continue;
            }
            let request = MarksRequest {
                from: self.own_id,
                senders_mark,
                receivers_mark: self.mark_of(id, &metrics),
                voters: voters.to_vec(),
            };
            exchanges.push(self.send_request(transport, member.peer_node(id), encode(&request)?));
        }
        join_all(exchanges).await;
        self.check_log(&mut self.state.lock(), Round::Finished);
        // What the others remember must survive a restart at which they are down.
        self.save(saved).await
    }

    /// A node that does not respond is asked again in the next round.
    async fn send_request(&self, transport: &impl Transport, to: PeerNode, request: Bytes) {
        let response = transport
            .send(&to, message_type::EXCHANGE_MARKS, request, RESPONSE_TIMEOUT)
            .await;
        if let Ok(bytes) = response
            && let Ok(response) = decode::<MarksResponse>(&bytes)
        {
            let mut state = self.state.lock();
            state.record_response(self.own_id, to.id, response);
            self.check_log(&mut state, Round::Running);
        }
    }

    /// Saves changed marks, unless the disk is full: an error of the journal ends the process. If the disk hangs, the queue of the
    /// journal may be full and block the thread.
    async fn save(&self, saved: &mut BTreeMap<u64, LogId>) -> io::Result<()> {
        if self.disk.state() == DiskState::Full || self.journal.hangs() || self.journal.is_displaced() {
            return Ok(());
        }
        let marks = self.state.lock().marks.clone();
        if marks != *saved {
            self.journal.save_marks(encode(&marks)?).await?;
            *saved = marks;
        }
        Ok(())
    }

    /// Decides again whether the log is complete. Must be called under the same lock under which a mark was raised.
    fn check_log(&self, state: &mut GuardState, round: Round) {
        let all_responded = round == Round::Finished;
        let mut last = self.raft.data_metrics().borrow_watched().last_log;
        if state.marks.get(&self.own_id).copied() > last {
            // Under load, the leader may know of entries on this node's disk before the metrics do. The journal always does.
            let in_journal = self
                .journal
                .contents()
                .ok()
                .and_then(|contents| last_log_id(&contents).ok()?);
            last = last.max(in_journal);
        }
        let (membership, committed) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.membership_config.clone(), last_committed(&metrics))
        };
        if let Some(mark) = state.marks.get(&self.own_id)
            && let Some(own) = committed
            && contradicts(*mark, own)
        {
            state.only_copy = Some(revision(Some(&own)));
        }
        let voters = membership.get_joint_config();
        let has_waited = has_other_voters(self.own_id, voters) || self.started.elapsed() >= ONLY_VOTER_DELAY;
        state.check = state.check_log(self.own_id, voters, last, all_responded && has_waited);
        if all_responded {
            state.report();
        }
        self.raft.runtime_config().elect(state.check == LogCheck::Complete);
    }

    fn mark_of(&self, id: u64, metrics: &Metrics) -> Option<LogId> {
        // The replication of a leader is ahead of the marks. Entries that are not committed may be deleted, so they do not count.
        let replicated = metrics.replication.as_ref().and_then(|nodes| nodes.get(&id).copied());
        let acknowledged = replicated.flatten().min(metrics.local_committed);
        acknowledged.max(self.state.lock().marks.get(&id).copied())
    }

    /// Handles the marks of another node.
    pub(super) fn exchange(&self, request: &MarksRequest) -> MarksResponse {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let mark = self.mark_of(request.from, &metrics).max(request.senders_mark);
        let mut state = self.state.lock();
        state.record_request(self.own_id, request);
        state.raise_mark(request.from, mark);
        self.check_log(&mut state, Round::Running);
        MarksResponse {
            mark,
            is_rolled_back: matches!(state.check, LogCheck::Failed(_)),
        }
    }

    pub(super) fn lost_entries(&self) -> Option<LostEntries> {
        match self.state.lock().check {
            LogCheck::Failed(lost) => Some(lost),
            LogCheck::Pending | LogCheck::Complete => None,
        }
    }

    /// Whether this node may take the entries of a leader. It stops following if the cluster has lost its committed entries.
    pub(super) fn check_append(&self, request: &AppendEntriesRequest<TypeConfig>) -> Result<(), String> {
        let replaced = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            if replaces_committed(request, &metrics) {
                last_committed(&metrics)
            } else {
                None
            }
        };
        if let Some(committed) = replaced {
            let mut state = self.state.lock();
            state.only_copy = Some(revision(Some(&committed)));
            self.check_log(&mut state, Round::Running);
        }
        self.check_leader(request.vote.leader_id.node_id)
    }

    /// Whether this node may follow `leader`.
    pub(super) fn check_leader(&self, leader: u64) -> Result<(), String> {
        let state = self.state.lock();
        match state.check {
            LogCheck::Failed(lost) if lost.are_resent() => Ok(()),
            // This node has received the leader's mark for it, in a response or a request.
            LogCheck::Pending if state.responses.contains_key(&leader) || state.requests.contains(&leader) => Ok(()),
            check => check.require_complete(),
        }
    }

    /// Whether this node may vote for `candidate`, whose log ends at `last`.
    pub(super) fn check_candidate(&self, candidate: u64, last: Option<LogId>) -> Result<(), String> {
        let state = self.state.lock();
        let reaches_mark = last >= state.marks.get(&self.own_id).copied();
        match state.check {
            LogCheck::Failed(lost) if lost.are_resent() && reaches_mark => Ok(()),
            // All nodes that this one knows may have been replaced while it was away.
            LogCheck::Pending if reaches_mark && self.is_new_member(candidate, &state) => Ok(()),
            check => check.require_complete(),
        }
    }

    /// Whether this node may become the leader.
    pub(super) fn check_leading(&self) -> Result<(), String> {
        self.state.lock().check.require_complete()
    }

    /// Whether a node joined while this node was away. It cannot be asked, but has sent its marks.
    fn is_new_member(&self, id: u64, state: &GuardState) -> bool {
        let metrics = self.raft.metrics();
        state.requests.contains(&id) && metrics.borrow_watched().membership_config.get_node(&id).is_none()
    }
}

impl LogCheck {
    fn require_complete(self) -> Result<(), String> {
        match self {
            Self::Complete => Ok(()),
            Self::Failed(lost) => Err(lost.to_string()),
            Self::Pending => Err("it has just started and does not know yet whether its log is complete".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests;
