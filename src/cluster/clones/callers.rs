//! Refuses the calls of a copy, and remembers the copies for the report of this node.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_client::pb::peer::v1::{Caller, ClonedNode};
use tokio::time::Instant;

use crate::handle::{Cluster, Inner};

/// The first calls after a restart wait this long if the caller cannot be called back. The travel time of distant voters is added.
const CALL_BACK_TIMEOUT: Duration = Duration::from_secs(1);
/// A process that asks whether it is a copy can wait longer.
pub(super) const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);
/// A refused process is checked again after this time. All processes of earlier releases have the same number.
const REFUSED_FOR: Duration = Duration::from_secs(5);
/// A copy is reported for this time after its last call.
const REPORTED_FOR: Duration = Duration::from_secs(10);
/// A DNS name with its port has fewer characters.
const MAX_ADDRESS_CHARS: usize = 300;

/// What this node knows of the processes of each member.
#[derive(Default)]
pub(crate) struct KnownProcesses {
    by_node: Mutex<BTreeMap<u64, Processes>>,
}

#[derive(Default)]
struct Processes {
    accepted: Option<u64>,
    refused: Option<(u64, Instant)>,
    /// The last copy that has said that it is one.
    clone: Option<(ClonedNode, Instant)>,
    /// The calls of a new process share one call back.
    call_back: Arc<tokio::sync::Mutex<()>>,
}

impl KnownProcesses {
    /// Returns `None` if the caller must be called back.
    pub(crate) fn is_accepted(&self, caller: &Caller) -> Option<bool> {
        let by_node = self.by_node.lock();
        let known = by_node.get(&caller.from_id)?;
        if known.accepted == Some(caller.from_process) {
            return Some(true);
        }
        let (refused, at) = known.refused?;
        (refused == caller.from_process && at.elapsed() < REFUSED_FOR).then_some(false)
    }

    pub(crate) fn clones(&self) -> Vec<ClonedNode> {
        let by_node = self.by_node.lock();
        let clones = by_node.values().filter_map(|known| known.clone.as_ref());
        let recent = clones.filter(|(_, at)| at.elapsed() < REPORTED_FOR);
        recent.map(|(clone, _)| clone.clone()).collect()
    }

    fn of_node<T>(&self, id: u64, act: impl FnOnce(&mut Processes) -> T) -> T {
        act(self.by_node.lock().entry(id).or_default())
    }
}

impl Cluster {
    /// The copies of running nodes that have called this node within the last seconds.
    pub fn clones(&self) -> Vec<ClonedNode> {
        self.inner.processes.clones()
    }

    /// Whether the caller is the process of its node, and no copy.
    pub(crate) async fn accepts_process(&self, caller: &Caller) -> bool {
        if let Some(is_accepted) = self.inner.processes.is_accepted(caller) {
            return is_accepted;
        }
        let inner = Arc::clone(&self.inner);
        let caller = caller.clone();
        // The check needs a task of its own, because the caller can give up sooner each time.
        let check = tokio::spawn(async move {
            let call_back = inner
                .processes
                .of_node(caller.from_id, |known| Arc::clone(&known.call_back));
            let _only_one = call_back.lock().await;
            if let Some(is_accepted) = inner.processes.is_accepted(&caller) {
                return is_accepted;
            }
            inner.original_of(&caller, CALL_BACK_TIMEOUT).await.is_none()
        });
        check.await.unwrap_or(false)
    }
}

impl Inner {
    /// The address at which another process of the calling node answers now.
    async fn original_of(&self, caller: &Caller, timeout: Duration) -> Option<String> {
        let id = caller.from_id;
        let mut original = None;
        // A node that has just joined may not be in the membership yet.
        if let Some(member) = self.known_member(id) {
            let node = member.peer_node(id);
            let process = self.peers.process_of(&node, timeout + self.travel_time()).await;
            if process.is_some_and(|process| process != caller.from_process) {
                original = Some(node.address);
            }
        }
        self.processes.of_node(id, |known| {
            if original.is_none() {
                known.accepted = Some(caller.from_process);
                return;
            }
            known.accepted.take_if(|accepted| *accepted == caller.from_process);
            known.refused = Some((caller.from_process, Instant::now()));
        });
        original
    }

    /// Answers a process that asks whether it is a copy.
    pub(crate) async fn search_original(&self, caller: &Caller) -> Option<String> {
        self.original_of(caller, SEARCH_TIMEOUT).await
    }

    /// Only a copy that says so is reported. A refusal can also meet a late call of a process that has ended.
    pub(crate) fn record_clone(&self, id: u64, peer_address: &str, source: Option<IpAddr>) {
        let clone = ClonedNode {
            id,
            peer_address: peer_address.chars().take(MAX_ADDRESS_CHARS).collect(),
            source_address: source.map(|ip| ip.to_canonical().to_string()).unwrap_or_default(),
        };
        let earlier = self
            .processes
            .of_node(id, |known| known.clone.replace((clone.clone(), Instant::now())));
        if earlier.is_none_or(|(_, at)| at.elapsed() >= REPORTED_FOR) {
            let address = clone.peer_address;
            let source = clone.source_address;
            tracing::warn!(node = id, ?address, source, "copy of a running node refused");
        }
    }
}
