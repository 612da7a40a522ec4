//! A set of faults that stay, and whether a majority can work despite them.
//!
//! Node 1 leads when the faults begin.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use cluster_tests::proxy;

pub(super) const FIRST_LEADER: u64 = 1;
/// With the shipped timing, a call that takes longer than this counts as failed.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(500);

/// One direction between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Direction {
    pub from: u64,
    pub to: u64,
}

impl Direction {
    pub(super) const fn reversed(self) -> Self {
        Self {
            from: self.to,
            to: self.from,
        }
    }

    pub(super) fn all_among(voters: u64) -> Vec<Self> {
        let mut directions = Vec::new();
        for from in 1..=voters {
            directions.extend((1..=voters).filter(|to| *to != from).map(|to| Self { from, to }));
        }
        directions
    }
}

/// What happens to the nodes while the faults last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    KillLeader,
    FreezeLeader,
    /// The leader gets SIGTERM, and starts again when it has ended.
    RestartLeader,
    /// All nodes are killed, and start again.
    RestartAll,
}

impl Event {
    pub(super) const ALL: [Self; 4] = [
        Self::KillLeader,
        Self::FreezeLeader,
        Self::RestartLeader,
        Self::RestartAll,
    ];
}

#[derive(Clone, Debug)]
pub(super) struct Case {
    pub voters: u64,
    /// The calls that fail. The calls in the other direction work, with their responses.
    pub blocked_calls: BTreeSet<Direction>,
    /// Whether a firewall drops the blocked calls or rejects them.
    pub firewall: proxy::Fault,
    /// All packets in these directions arrive late, both requests and responses.
    pub late_packets: BTreeSet<Direction>,
    /// The requests of these calls arrive late, as behind a proxy.
    pub late_calls: BTreeSet<Direction>,
    /// How late they arrive.
    pub delay: Duration,
    /// The time of a sync, by node.
    pub syncs: BTreeMap<u64, Duration>,
    /// The value of `raft.election_min_ms` that `doctor` advises for the delay. Without it, the nodes have the shipped timing.
    pub election_min: Option<Duration>,
    /// A short `max_staleness` in seconds, so that a node without a quorum refuses logins while the test watches it.
    pub max_staleness: Option<u32>,
    /// This event comes together with the faults.
    pub first_event: Option<Event>,
    /// This event comes when the cluster has adapted to the faults.
    pub later_event: Option<Event>,
}

impl Case {
    pub(super) const fn without_faults(voters: u64) -> Self {
        Self {
            voters,
            blocked_calls: BTreeSet::new(),
            firewall: proxy::Fault::Silence,
            late_packets: BTreeSet::new(),
            late_calls: BTreeSet::new(),
            delay: Duration::from_secs(1),
            syncs: BTreeMap::new(),
            election_min: None,
            max_staleness: None,
            first_event: None,
            later_event: None,
        }
    }

    pub(super) const fn majority(&self) -> usize {
        self.voters as usize / 2 + 1
    }

    pub(super) fn longest_sync(&self) -> Duration {
        self.syncs.values().copied().max().unwrap_or_default()
    }

    /// The promised time until a majority serves again.
    pub(super) fn limit(&self) -> Duration {
        super::RECOVERY + 20 * self.longest_sync() + 8 * self.election_min.unwrap_or_default()
    }

    /// Whether a majority of the voters is among `running`, and its nodes can all call each other.
    pub(super) fn has_connected_majority(&self, running: &[u64]) -> bool {
        let subsets = 0..1_u32 << running.len();
        subsets.into_iter().any(|subset| {
            let is_chosen = |place: &usize| subset & (1 << place) != 0;
            let chosen: Vec<u64> = (0..running.len()).filter(is_chosen).map(|at| running[at]).collect();
            chosen.len() >= self.majority() && self.are_connected(&chosen)
        })
    }

    fn are_connected(&self, nodes: &[u64]) -> bool {
        let is_among = |call: &Direction| nodes.contains(&call.from) && nodes.contains(&call.to);
        let mut calls = Direction::all_among(self.voters).into_iter().filter(is_among);
        calls.all(|call| self.works(call))
    }

    pub(super) fn all_calls_work(&self) -> bool {
        self.are_connected(&Vec::from_iter(1..=self.voters))
    }

    pub(super) fn works(&self, call: Direction) -> bool {
        let has_late_request = self.late_calls.contains(&call) || self.late_packets.contains(&call);
        let has_late_response = self.late_packets.contains(&call.reversed());
        let round_trip = self.delay * (u32::from(has_late_request) + u32::from(has_late_response));
        let limit = self.election_min.map_or(MAX_ROUND_TRIP, |timeout| timeout * 2 / 3);
        round_trip <= limit && !self.blocked_calls.contains(&call)
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} voters", self.voters)?;
        let is_rejected = self.firewall == proxy::Fault::Cut;
        let blocked = if is_rejected { "rejected" } else { "dropped" };
        for (name, directions) in [
            (blocked, &self.blocked_calls),
            ("late packets", &self.late_packets),
            ("late calls", &self.late_calls),
        ] {
            if !directions.is_empty() {
                write!(f, ", {name}")?;
            }
            for Direction { from, to } in directions {
                write!(f, " {from}>{to}")?;
            }
        }
        if !self.syncs.is_empty() {
            let nodes = Vec::from_iter(self.syncs.keys());
            write!(f, ", syncs of {:?} at {nodes:?}", self.longest_sync())?;
        }
        if !self.late_packets.is_empty() || !self.late_calls.is_empty() {
            write!(f, ", delay of {:?}", self.delay)?;
        }
        if let Some(timeout) = self.election_min {
            write!(f, ", election timeout of {timeout:?}")?;
        }
        if let Some(seconds) = self.max_staleness {
            write!(f, ", max_staleness of {seconds}s")?;
        }
        if let Some(event) = self.first_event {
            write!(f, ", with {event:?}")?;
        }
        if let Some(event) = self.later_event {
            write!(f, ", then {event:?}")?;
        }
        Ok(())
    }
}
