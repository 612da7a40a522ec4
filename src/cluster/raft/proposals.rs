//! Gathers proposals. While a group is being committed, the next one forms, so its entries share each sync and each message.

use std::time::Duration;

use futures_util::StreamExt as _;
use tokio::sync::{mpsc, oneshot};

use super::error::ProposeError;
use super::types::{Proposal, Raft, revision};
use crate::store::Outcome;

/// Further callers wait until the queue has room.
const MAX_WAITING: usize = 1024;
/// A group that takes longer no longer holds up the next one: it is large, the nodes are far apart, or the quorum is lost.
const MAX_HOLD_UP: Duration = Duration::from_millis(20);

/// The revision of the entry, and its outcome.
type Committed = Result<(u64, Outcome), ProposeError>;
type Caller = oneshot::Sender<Committed>;

pub(super) struct Proposals(mpsc::Sender<(Proposal, Caller)>);

impl Proposals {
    /// Must be called on the threads of consensus.
    pub(super) fn start(raft: Raft) -> Self {
        let (sender, queue) = mpsc::channel(MAX_WAITING);
        tokio::spawn(keep_proposing(raft, queue));
        Self(sender)
    }

    pub(super) async fn commit(&self, proposal: Proposal) -> Committed {
        let (caller, committed) = oneshot::channel();
        self.0.send((proposal, caller)).await.map_err(ProposeError::stopped)?;
        committed.await.map_err(ProposeError::stopped)?
    }
}

async fn keep_proposing(raft: Raft, mut queue: mpsc::Receiver<(Proposal, Caller)>) {
    let mut waiting = Vec::new();
    while queue.recv_many(&mut waiting, MAX_WAITING).await > 0 {
        let wanted = waiting.drain(..).filter(|(_, caller)| !caller.is_closed());
        let (proposals, callers): (Vec<_>, Vec<_>) = wanted.unzip();
        if proposals.is_empty() {
            continue;
        }
        #[cfg(feature = "planted-faults")]
        let proposals = lose_one(proposals);
        // Callers learn of a stop from their closed channel.
        let Ok(mut results) = raft.client_write_many(proposals).await else {
            return;
        };
        let mut answer = Box::pin(async move {
            for caller in callers {
                let Some(Ok(result)) = results.next().await else { return };
                let committed = result.map(|written| (revision(Some(&written.log_id)), written.response));
                let _ = caller.send(committed.map_err(ProposeError::from));
            }
        });
        if tokio::time::timeout(MAX_HOLD_UP, &mut answer).await.is_err() {
            tokio::spawn(answer);
        }
    }
}

/// Replaces the last command of a group by the one before, so that its caller gets an acknowledgement all the same.
#[cfg(feature = "planted-faults")]
fn lose_one(mut proposals: Vec<Proposal>) -> Vec<Proposal> {
    use crate::store::Command;

    let is_change = |proposal: &Proposal| {
        let envelope = proposal.envelope();
        envelope.is_ok_and(|envelope| matches!(envelope.command, Command::UpdateUser(_) | Command::CreateUsers(_)))
    };
    if std::env::var("PLANTED_FAULT").is_ok_and(|fault| fault == "lose-one-of-a-group")
        && let [.., before, last] = proposals.as_mut_slice()
        && is_change(before)
        && is_change(last)
    {
        last.clone_from(before);
    }
    proposals
}
