//! The state of consensus on this node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::{Instant, ServerState};
use portcullis_client::pb::peer::v1 as pb;
use portcullis_client::pb::v1::NodeRole;
use serde::{Deserialize, Serialize};

use super::membership::has_majority;
use super::types::{LogId, Metrics, revision};
use crate::net::NodeKey;
use crate::wire::PeerNode;

/// A successor must have answered within this time, which is well after a leader with a hanging disk began to hang.
const MAX_SUCCESSOR_SILENCE: Duration = Duration::from_secs(3);

/// A member of the cluster, as all nodes know it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub peer_address: String,
    pub api_address: String,
    pub incarnation: u64,
    /// The key that identifies the member; two during a rotation.
    pub keys: Vec<NodeKey>,
}

impl Member {
    pub fn peer_node(&self, id: u64) -> PeerNode {
        PeerNode {
            id,
            address: self.peer_address.clone(),
            incarnation: self.incarnation,
            keys: self.keys.clone(),
        }
    }

    pub fn message(&self, id: u64) -> pb::Member {
        pb::Member {
            id,
            incarnation: self.incarnation,
            peer_address: self.peer_address.clone(),
            api_address: self.api_address.clone(),
            keys: self.keys.iter().map(|key| key.0.to_vec().into()).collect(),
        }
    }
}

impl From<pb::Member> for Member {
    fn from(sent: pb::Member) -> Self {
        let keys = sent
            .keys
            .iter()
            .filter_map(|key| key.as_ref().try_into().ok())
            .map(NodeKey)
            .collect();
        Self {
            peer_address: sent.peer_address,
            api_address: sent.api_address,
            incarnation: sent.incarnation,
            keys,
        }
    }
}

/// The latest membership in this node's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// All voters. During a change, these are the old and the new ones.
    pub voters: BTreeSet<u64>,
    /// The groups of voters that each need a majority: one, and during a change the old and the new one.
    pub voter_groups: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    pub members: BTreeMap<u64, Member>,
    /// The revision of the last change.
    pub revision: u64,
}

impl Membership {
    /// Whether the nodes that `counts` selects are a majority of the voters.
    pub fn has_majority(&self, counts: impl Fn(u64) -> bool) -> bool {
        has_majority(&self.voter_groups, counts)
    }
}

/// The state of consensus on this node. Indexes begin with 1; 0 means that there is no entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub role: NodeRole,
    pub term: u64,
    pub leader: Option<u64>,
    pub last_log_index: u64,
    pub applied_index: u64,
    pub snapshot_index: u64,
    /// Entries up to this one were deleted from the log.
    pub purged_index: u64,
    pub initialized: bool,
    pub membership: Membership,
}

impl From<&Metrics> for Status {
    fn from(metrics: &Metrics) -> Self {
        let stored = &metrics.membership_config;
        let membership = Membership {
            voters: stored.voter_ids().collect(),
            voter_groups: stored.get_joint_config().clone(),
            members: stored.nodes().map(|(id, member)| (*id, member.clone())).collect(),
            revision: revision(stored.log_id().as_ref()),
        };
        Self {
            role: role_of(metrics),
            term: metrics.current_term,
            leader: metrics.current_leader,
            last_log_index: last_revision(metrics),
            applied_index: revision(metrics.last_applied.as_ref()),
            snapshot_index: revision(metrics.snapshot.as_ref()),
            purged_index: revision(metrics.purged.as_ref()),
            initialized: !membership.voters.is_empty(),
            membership,
        }
    }
}

/// The part of the status that a write does not change.
#[derive(PartialEq, Eq)]
pub(super) struct Standing {
    pub(super) role: NodeRole,
    pub(super) term: u64,
    pub(super) leader: Option<u64>,
    /// The entry with the last change of the members.
    membership: Option<LogId>,
}

impl Standing {
    pub(super) fn of(metrics: &Metrics) -> Self {
        Self {
            role: role_of(metrics),
            term: metrics.current_term,
            leader: metrics.current_leader,
            membership: *metrics.membership_config.log_id(),
        }
    }
}

const fn role_of(metrics: &Metrics) -> NodeRole {
    match metrics.state {
        ServerState::Follower => NodeRole::Follower,
        ServerState::Candidate => NodeRole::Candidate,
        ServerState::Leader => NodeRole::Leader,
        ServerState::Learner | ServerState::Shutdown => NodeRole::Learner,
    }
}

fn last_revision(metrics: &Metrics) -> u64 {
    metrics.last_log_index.map_or(0, |index| index.saturating_add(1))
}

/// Whether this node leads, but no majority has answered it for longer than `limit`.
pub(super) fn has_lost_quorum(metrics: &Metrics, limit: Duration) -> bool {
    let answered = metrics.last_quorum_acked.as_ref();
    metrics.state == ServerState::Leader
        && answered.is_some_and(|answered| answered.elapsed() > limit)
        && metrics.membership_config.voter_ids().any(|voter| voter != metrics.id)
}

/// Whether a node has answered a message that this leader sent within the last `time`.
pub(super) fn has_answered_within(metrics: &Metrics, id: u64, time: Duration) -> bool {
    let answered = metrics.heartbeat.as_ref().and_then(|nodes| nodes.get(&id)?.as_ref());
    id == metrics.id || answered.is_some_and(|sent| sent.elapsed() <= time)
}

/// How many entries of this leader's log a node lacks.
pub(super) fn entries_behind(metrics: &Metrics, id: u64) -> u64 {
    let matched = metrics.replication.as_ref().and_then(|nodes| nodes.get(&id)?.as_ref());
    last_revision(metrics).saturating_sub(revision(matched))
}

/// The other voter with the longest log, as far as this leader knows. One that has answered lately comes first.
pub(super) fn best_successor(metrics: &Metrics) -> Option<u64> {
    let others = metrics
        .membership_config
        .voter_ids()
        .filter(|voter| *voter != metrics.id);
    others.min_by_key(|voter| (!is_answering(metrics, *voter), entries_behind(metrics, *voter)))
}

/// A follower does not answer while its disk hangs.
pub(super) fn is_answering(metrics: &Metrics, id: u64) -> bool {
    has_answered_within(metrics, id, MAX_SUCCESSOR_SILENCE)
}
