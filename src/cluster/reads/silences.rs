//! How long a node that does not answer can still decide logins.
//!
//! A node is fresh only through a confirmation of the leader. So the leader knows for how long each node has had none: since its
//! last probe, and at least since this leader was elected. Only monotonic clocks take part.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{Clock as _, ClusterSettings, Instant};
use portcullis_store::{VersionContent, VersionedObject, WriteOptions, command};
use serde::{Deserialize, Serialize};

use crate::background::ticks_every;
use crate::error::ClusterError;
use crate::handle::{Cluster, Inner};
use crate::request::ReadSilences;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);

/// When this node has last confirmed each other node as the leader.
#[derive(Default)]
pub(crate) struct Confirmations {
    state: Mutex<Option<TermConfirmations>>,
}

struct TermConfirmations {
    term: u64,
    /// The confirmations of earlier leaders are for earlier moments.
    leads_since: Instant,
    by_node: BTreeMap<u64, Instant>,
}

/// For how long the nodes have had no confirmation, at least. Nodes send it to each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silences {
    by_node: BTreeMap<u64, Duration>,
    of_others: Duration,
}

impl Silences {
    fn of(&self, node: u64) -> Duration {
        self.by_node.get(&node).copied().unwrap_or(self.of_others)
    }
}

impl Confirmations {
    /// Records that the leader of this term confirms a node now, and returns the silences.
    fn record(&self, term: u64, node: u64, now: Instant) -> Silences {
        let mut state = self.state.lock();
        state.take_if(|state| state.term != term);
        let state = state.get_or_insert_with(|| TermConfirmations {
            term,
            leads_since: now,
            by_node: BTreeMap::new(),
        });
        state.by_node.insert(node, now);
        Silences {
            by_node: state.by_node.iter().map(|(id, at)| (*id, now.since(*at))).collect(),
            of_others: now.since(state.leads_since),
        }
    }
}

impl Cluster {
    /// Asks the leader for the silences. `None` if it does not answer, or runs an earlier release.
    pub async fn silences(&self) -> Option<Silences> {
        let leader = self.inner.raft.leader()?;
        let timeout = TIMEOUT + self.inner.travel_time();
        let (_, response) = self.send_to(Some(leader), ReadSilences {}, timeout).await.pop()?;
        response.ok()
    }

    /// For how long a node can still decide without a change that was committed before `silences` were read.
    pub fn time_left(&self, node: u64, silences: &Silences) -> Duration {
        self.inner.longest_staleness(node).saturating_sub(silences.of(node))
    }
}

impl Inner {
    /// Call this before the leader answers a probe of the node.
    pub(crate) fn note_confirmation(&self, node: u64) -> Silences {
        self.confirmations.record(self.raft.term(), node, self.clock.instant())
    }

    /// Fails unless a quorum confirms that this node leads. Each later confirmation includes all changes until now.
    pub(crate) async fn read_silences(&self) -> Result<Silences, ClusterError> {
        let term = self.raft.term();
        self.catch_up_with_leader().await?;
        if self.raft.leader() != Some(self.node_id) || self.raft.term() != term {
            return Err(ClusterError::no_leader("this node does not lead"));
        }
        Ok(self.note_confirmation(self.node_id))
    }

    /// The highest `max_staleness` that a node can have, because it can have missed changes of that setting.
    fn longest_staleness(&self, node: u64) -> Duration {
        let applied = self.reports.last_applied(node);
        // With a later change, the node would also know of its removal.
        let removed_at = self.store.removal_revision(node).unwrap_or(u64::MAX);
        let current = self.store.settings();
        let mut longest = if current.revision < removed_at {
            current.max_staleness
        } else {
            Duration::ZERO
        };
        let versions = self.store.versions(&VersionedObject::Settings);
        for version in versions.into_iter().filter(|version| version.revision < removed_at) {
            if let Some(VersionContent::Settings(settings)) = version.content {
                longest = longest.max(settings.max_staleness);
            }
            if version.revision <= applied {
                return longest;
            }
        }
        longest.max(ClusterSettings::default().max_staleness)
    }
}

/// Lets the leader record when a node that was removed while it was silent has become stale. Runs until the cluster is dropped.
pub(crate) async fn keep_ending_removals(inner: Weak<Inner>) {
    let mut ticks = ticks_every(CHECK_INTERVAL);
    // The search for the limit of a node is too slow to repeat each second.
    let mut limits = BTreeMap::new();
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        if inner.raft.leader() != Some(inner.node_id) {
            continue;
        }
        let silences = inner.note_confirmation(inner.node_id);
        for (node, _) in inner.store.unconfirmed_removals() {
            let limit = *limits.entry(node).or_insert_with(|| inner.longest_staleness(node));
            if silences.of(node) > limit
                && let Err(error) = Box::pin(inner.end_removal(node)).await
            {
                tracing::debug!(node, %error, "end of a removed node not recorded yet");
            }
        }
    }
}

impl Inner {
    /// Records as the leader that a removed node decides no more logins.
    pub(crate) async fn end_removal(&self, node: u64) -> Result<(), ClusterError> {
        let envelope = self.envelope(WriteOptions::system(), command::ConfirmRemoval(node).into());
        self.propose(self.encode(&envelope)?, self.settings.write_timeout())
            .await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::TestClock;

    use super::*;

    #[test]
    fn a_silence_counts_from_the_last_probe_and_begins_again_with_each_term() {
        let confirmations = Confirmations::default();
        let clock = TestClock::at(1);
        let after_ten_seconds = |term, node| {
            clock.advance(Duration::from_secs(10));
            let silences = confirmations.record(term, node, clock.instant());
            [2, 3].map(|node| silences.of(node).as_secs())
        };
        assert_eq!(after_ten_seconds(1, 1), [0, 0]);
        assert_eq!(after_ten_seconds(1, 2), [0, 10]);
        assert_eq!(after_ten_seconds(1, 1), [10, 20]);
        assert_eq!(after_ten_seconds(3, 1), [0, 0]);
    }
}
