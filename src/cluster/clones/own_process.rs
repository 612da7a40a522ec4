//! Finds out whether this process is a copy of a node that runs elsewhere.

use std::sync::{OnceLock, Weak};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::sync::SetOnce;

use super::callers::SEARCH_TIMEOUT;
use crate::background::ticks_every;
use crate::error::ClusterError;
use crate::handle::{Cluster, Inner};
use crate::wire::PeerNode;

const INTERVAL: Duration = Duration::from_secs(2);
/// The member that is asked searches for the original meanwhile.
const TIMEOUT: Duration = SEARCH_TIMEOUT.saturating_add(Duration::from_secs(1));

#[derive(Default)]
pub(crate) struct OwnProcess {
    /// This is set when the first search has ended.
    pub(crate) is_checked: SetOnce<()>,
    /// A copy stays one until it stops, or it would take the place of its original at that node's next restart.
    original: OnceLock<Original>,
}

/// The running node of which this process is a copy.
#[derive(Clone, Debug)]
pub struct Original {
    pub id: u64,
    address: String,
}

impl Original {
    pub fn fact(&self) -> String {
        format!("it is a copy of node {}, which runs at `{}`", self.id, self.address)
    }

    pub fn advice(&self) -> String {
        format!(
            "To make a separate cluster from this copy, stop it, remove `cluster.join` and `cluster.initial_nodes` from its \
             configuration, and run `portcullis restore ITS_DATA_FOLDER --config ITS_FILE`. To move node {}, stop the original first, and then \
             copy its data folder again",
            self.id
        )
    }
}

/// Runs until the cluster is dropped. A copy has no quorum, and no leader calls it.
pub(crate) async fn keep_asking(inner: Weak<Inner>) {
    let mut ticks = ticks_every(INTERVAL);
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        let own = &inner.own_process;
        let is_called = inner.raft.since_leaders_call().is_some_and(|time| time < INTERVAL);
        let is_in_doubt = !own.is_checked.initialized() || !(is_called || inner.has_quorum());
        if own.original.get().is_none()
            && is_in_doubt
            && let Some(address) = Box::pin(inner.find_original()).await
        {
            inner.peers.silence();
            let id = inner.node_id;
            let original = own.original.get_or_init(|| Original { id, address });
            tracing::error!(why = original.fact(), advice = original.advice(), "node serves nothing");
        }
        if own.is_checked.set(()).is_ok() {
            inner.update_readiness();
        }
        if own.original.get().is_some() {
            Box::pin(inner.announce_clone()).await;
        }
    }
}

impl Cluster {
    /// Returns `None` unless this process is a copy of a node that runs elsewhere.
    pub fn original(&self) -> Option<&Original> {
        self.inner.own_process.original.get()
    }
}

impl Inner {
    pub(crate) fn require_original(&self) -> Result<(), ClusterError> {
        let Some(original) = self.own_process.original.get() else {
            return Ok(());
        };
        Err(ClusterError::NotReady(format!(
            "{}. {}",
            original.fact(),
            original.advice()
        )))
    }

    /// The address of this node in the membership can lead here, or to this copy, while the voters reach the original.
    async fn find_original(&self) -> Option<String> {
        let voters = self.raft.status().membership.voters;
        let members = self.members_with_own_entry();
        // A learner is not believed, because a stolen one could make every node take itself for a copy.
        let asked = members
            .iter()
            .filter(|node| node.id == self.node_id || voters.contains(&node.id));
        let mut answers: FuturesUnordered<_> = asked.map(|node| self.ask_for_original(node)).collect();
        while let Some(answer) = answers.next().await {
            if answer.is_some() {
                return answer;
            }
        }
        None
    }

    async fn ask_for_original(&self, node: &PeerNode) -> Option<String> {
        if node.id != self.node_id {
            let timeout = TIMEOUT + self.travel_time();
            return self.peers.find_original(node, None, timeout).await.ok()?;
        }
        // An original of an earlier release does not know the other call.
        let process = self.peers.process_of(node, SEARCH_TIMEOUT).await?;
        (process != self.peers.process()).then(|| node.address.clone())
    }

    /// Tells the members, so that their operators learn of this copy.
    async fn announce_clone(&self) {
        let members = self.members_with_own_entry();
        let own_address = || Some(self.addresses.peer.clone());
        let calls = members
            .iter()
            .map(|node| self.peers.find_original(node, own_address(), TIMEOUT));
        join_all(calls).await;
    }

    fn members_with_own_entry(&self) -> Vec<PeerNode> {
        let members = self.raft.status().membership.members;
        members.iter().map(|(id, member)| member.peer_node(*id)).collect()
    }
}
