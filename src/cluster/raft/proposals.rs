//! Gathers proposals. While a group is being committed, the next one forms, so its entries share each sync and each message.

use std::time::Duration;

use futures_util::StreamExt as _;
use openraft::raft::WriteOption;
use portcullis_store::Outcome;
use tokio::sync::{mpsc, oneshot};

use super::error::ProposeError;
use super::types::{Proposal, Raft, revision};

/// Further callers wait until the queue has room.
const MAX_WAITING: usize = 1024;
/// The next group waits at most this long. A slower group is large, the nodes are far apart, or the quorum is lost.
const MAX_HOLD_UP: Duration = Duration::from_millis(20);

pub struct CommittedProposal {
    /// The revision of the entry. The outcome of a repeated request has an earlier revision.
    pub revision: u64,
    pub outcome: Outcome,
}

struct WaitingProposal {
    proposal: Proposal,
    caller: oneshot::Sender<Result<CommittedProposal, ProposeError>>,
}

pub(super) struct Proposals {
    queue: mpsc::Sender<WaitingProposal>,
}

impl Proposals {
    /// Must be called on the threads of consensus.
    pub(super) fn start(raft: Raft) -> Self {
        let (sender, queue) = mpsc::channel(MAX_WAITING);
        tokio::spawn(keep_proposing(raft, queue));
        Self { queue: sender }
    }

    pub(super) async fn commit(&self, proposal: Proposal) -> Result<CommittedProposal, ProposeError> {
        let (caller, committed) = oneshot::channel();
        self.queue
            .send(WaitingProposal { proposal, caller })
            .await
            .map_err(ProposeError::stopped)?;
        committed.await.map_err(ProposeError::stopped)?
    }
}

async fn keep_proposing(raft: Raft, mut queue: mpsc::Receiver<WaitingProposal>) {
    let mut waiting = Vec::new();
    while queue.recv_many(&mut waiting, MAX_WAITING).await > 0 {
        #[cfg(feature = "planted-faults")]
        lose_one(&mut waiting, &mut queue).await;
        let wanted = waiting.drain(..).filter(|one| !one.caller.is_closed());
        let (proposals, callers): (Vec<_>, Vec<_>) = wanted.map(|one| (one.proposal, one.caller)).unzip();
        if proposals.is_empty() {
            continue;
        }
        // Callers learn of a stop from their closed channel.
        let Ok(mut results) = raft.client_write_many(proposals, WriteOption::default()).await else {
            return;
        };
        let mut answer = Box::pin(async move {
            for caller in callers {
                let Some(Ok(result)) = results.next().await else { return };
                let committed = result.map(|written| CommittedProposal {
                    revision: revision(Some(&written.log_id)),
                    outcome: written.response,
                });
                let _ = caller.send(committed.map_err(ProposeError::from));
            }
        });
        if tokio::time::timeout(MAX_HOLD_UP, &mut answer).await.is_err() {
            tokio::spawn(answer);
        }
    }
}

/// Empties the change of a user that has joined a group. Its caller gets an acknowledgement all the same.
#[cfg(feature = "planted-faults")]
async fn lose_one(waiting: &mut Vec<WaitingProposal>, queue: &mut mpsc::Receiver<WaitingProposal>) {
    use portcullis_store::{Command, UserChange};

    // At the pace of the short run, few groups would form by themselves.
    if std::env::var("PLANTED_FAULT").is_ok_and(|fault| fault == "lose-one-of-a-group")
        && let Ok(Some(WaitingProposal { mut proposal, caller })) =
            tokio::time::timeout(MAX_HOLD_UP, queue.recv()).await
    {
        if let Ok(mut envelope) = proposal.envelope()
            && let Command::UpdateUser(update) = &mut envelope.command
        {
            *update.change = UserChange::default();
            envelope.has_doubtful_time = false;
            proposal = super::types::encode(&envelope).map_or(proposal, Proposal);
        }
        waiting.push(WaitingProposal { proposal, caller });
    }
}
