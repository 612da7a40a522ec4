//! Acknowledged entries that this node or its cluster has lost, and what the operator can do.

use std::fmt;

use openraft::raft::AppendEntriesRequest;

use super::types::{LogId, Metrics, TypeConfig};

/// Each advice to remove this node needs this caveat, because a copy of a running node is not recognised in every case.
pub(crate) const IF_CLONE: &str = "If this node is a copy of one that runs elsewhere, only stop it";

/// Why the log of this node does not fit that of its cluster. All numbers except `node` are revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LostEntries {
    /// This node's log ends before an entry that the node had acknowledged.
    OlderCopy {
        node: u64,
        last: u64,
        acknowledged: u64,
        /// Whether the leader may send the entries again, because the other voters have no majority without this node.
        are_resent: bool,
    },
    /// The cluster has continued without entries that are committed on this node.
    OnlyCopy { node: u64, committed: u64 },
}

impl LostEntries {
    pub(super) fn are_resent(self) -> bool {
        matches!(self, Self::OlderCopy { are_resent: true, .. })
    }

    pub(super) fn has_same_remedy(self, other: Self) -> bool {
        std::mem::discriminant(&self) == std::mem::discriminant(&other) && self.are_resent() == other.are_resent()
    }
}

impl fmt::Display for LostEntries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::OlderCopy {
                node,
                last,
                acknowledged,
                are_resent,
            } => {
                write!(
                    f,
                    "its data folder is an older copy: it ends at revision {last}, but this node had acknowledged revision {acknowledged}. "
                )?;
                if are_resent {
                    return f.write_str("The leader sends it the missing entries");
                }
                write!(
                    f,
                    "{IF_CLONE}. Otherwise replace the node: run `portcullis cluster remove {node}`, start it with an empty data folder, \
                     then let it join with `portcullis cluster join-token`. If the cluster has no leader for that, first start a node whose data folder is \
                     complete. If there is none, run `portcullis restore`"
                )
            }
            Self::OnlyCopy { node, committed } => write!(
                f,
                "the cluster has lost acknowledged writes, and the data folder of node {node} has them, up to revision {committed}. \
                 Keep this folder. Stop the node, run `portcullis restore FOLDER` with another `node.data_dir`, and export the writes \
                 from there: see “Rescue lost writes” in docs/backup.md"
            ),
        }
    }
}

/// The last entry that this node knows to be committed.
pub(super) fn last_committed(metrics: &Metrics) -> Option<LogId> {
    metrics.local_committed.max(metrics.last_applied)
}

/// Whether no log can contain both entries. `committed` is an entry of this node, and later entries prove nothing.
pub(super) fn contradicts(other: LogId, committed: LogId) -> bool {
    // Log ids are ordered by term first.
    (other.index() < committed.index() && other > committed)
        || (other.index() == committed.index() && other != committed)
}

/// Whether a leader has other entries in the place of this node's committed ones. openraft does not compare them: it would
/// acknowledge the leader's entries without storing them, and apply the later ones to another state.
pub(super) fn replaces_committed(request: &AppendEntriesRequest<TypeConfig>, metrics: &Metrics) -> bool {
    let Some(committed) = last_committed(metrics) else {
        return false;
    };
    // A deposed leader may well have such entries, and openraft refuses it.
    let leader = request.vote.leader_id;
    let is_current = leader >= metrics.vote.leader_id && leader >= *committed.committed_leader_id();
    let entries = request.entries.iter().map(|entry| entry.log_id);
    let mut known = entries.chain(request.prev_log_id).chain(request.leader_commit);
    is_current && known.any(|log_id| contradicts(log_id, committed))
}

#[cfg(test)]
mod tests {
    use openraft::testing::log_id;

    use super::{TypeConfig, contradicts};

    #[test]
    fn an_entry_contradicts_a_committed_one_if_it_takes_its_place_or_comes_earlier_in_a_later_term() {
        let at = |term, index| log_id::<TypeConfig>(term, 1, index);
        for (term, index) in [(3, 5), (3, 9), (1, 9)] {
            assert!(contradicts(at(term, index), at(2, 9)), "{term} {index}");
        }
        for (term, index) in [(1, 5), (2, 5), (2, 9), (2, 10), (3, 10)] {
            assert!(!contradicts(at(term, index), at(2, 9)), "{term} {index}");
        }
    }
}
