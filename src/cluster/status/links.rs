//! How this node reaches each other member, as the delivery of its reports shows.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_client::pb::peer::v1::LinkState;
use tokio::time::Instant;

use super::reports::millis;
use crate::handle::Inner;
use crate::wire::PeerError;

/// The quickest of this many deliveries shows the distance of a member, whatever its load.
const TIMED_DELIVERIES: usize = 10;
/// The timeouts follow a link that has become slower after this many deliveries.
const RECENT_DELIVERIES: usize = 3;
/// A member is unreached after this many failures in a row.
const FAILURES: u32 = 3;
/// A request passes the link to the leader, waits for a heartbeat that is on its way and for its own, and can follow an earlier
/// request that does the same.
const ROUND_TRIPS_OF_A_REQUEST: u32 = 5;
/// A link counts as working for this time after a delivery, so one missed report does not matter.
const WORKS_FOR: Duration = Duration::from_millis(2500);
/// Operators learn of a failing link after this time. A busy node can be slow for longer than [`WORKS_FOR`].
const REPORTED_AFTER: Duration = Duration::from_secs(4);

pub(crate) struct Links {
    by_node: Mutex<BTreeMap<u64, Link>>,
    /// Each write reads this, so it is not computed each time.
    travel_ms: AtomicU64,
    /// A slower link is of no use to a leader.
    max_round_trip: Duration,
}

#[derive(Default)]
struct Link {
    durations: VecDeque<Duration>,
    failures: u32,
    /// The end of the last delivery, and of the last one that was quick enough.
    answered_at: Option<Instant>,
    worked_at: Option<Instant>,
    /// What the member has said in its last response. Release 0.5.0 says nothing.
    other_side: Option<LinkState>,
}

impl Link {
    fn works(&self) -> bool {
        self.worked_at.is_some_and(|at| at.elapsed() < WORKS_FOR)
    }

    /// Three calls that a firewall drops would take too long to fail.
    fn is_unreached(&self) -> bool {
        let is_silent = self.answered_at.is_some_and(|at| at.elapsed() >= REPORTED_AFTER);
        self.failures >= FAILURES || (self.failures > 0 && is_silent)
    }

    fn is_reached(&self) -> bool {
        !self.is_unreached() && self.worked_at.is_some_and(|at| at.elapsed() < REPORTED_AFTER)
    }
}

/// A report that a member has taken.
pub(crate) struct Delivery {
    pub(crate) took: Duration,
    pub(crate) other_side: Option<LinkState>,
}

impl Links {
    /// The last answer of a follower can be two round trips and a heartbeat old, and must not outlast the leader's lease.
    pub(crate) fn new(election_min: Duration) -> Self {
        Self {
            by_node: Mutex::default(),
            travel_ms: AtomicU64::new(0),
            max_round_trip: election_min * 2 / 3,
        }
    }

    /// Records a delivery, or its error. Logs when the node becomes unreachable or reachable.
    pub(crate) fn record(&self, node: u64, delivery: Result<Delivery, PeerError>) {
        let mut links = self.by_node.lock();
        let link = links.entry(node).or_default();
        match delivery {
            Ok(Delivery { took, other_side }) => {
                if link.failures >= FAILURES {
                    tracing::info!(node, "node reachable again");
                }
                link.failures = 0;
                link.durations.push_front(took);
                link.durations.truncate(TIMED_DELIVERIES);
                link.other_side = other_side;
                link.answered_at = Some(Instant::now());
                if took <= self.max_round_trip {
                    link.worked_at = Some(Instant::now());
                }
            }
            Err(error) => {
                link.failures = link.failures.saturating_add(1);
                if link.failures == FAILURES {
                    tracing::warn!(node, %error, "node unreachable");
                }
            }
        }
    }

    pub(crate) fn retain(&self, is_member: impl Fn(u64) -> bool) {
        self.by_node.lock().retain(|id, _| is_member(*id));
    }

    /// The round trip to each member that this node reaches.
    pub(crate) fn round_trips(&self) -> BTreeMap<u64, Duration> {
        self.quickest_of(TIMED_DELIVERIES)
    }

    /// Like [`Self::round_trips`], but it follows a link that has become slower within seconds.
    pub(crate) fn recent_round_trips(&self) -> BTreeMap<u64, Duration> {
        self.quickest_of(RECENT_DELIVERIES)
    }

    fn quickest_of(&self, deliveries: usize) -> BTreeMap<u64, Duration> {
        let links = self.by_node.lock();
        let reached = links.iter().filter(|(_, link)| !link.is_unreached());
        reached
            .filter_map(|(id, link)| Some((*id, *link.durations.iter().take(deliveries).min()?)))
            .collect()
    }

    /// Whether the calls of this node to a member work.
    pub(crate) fn works(&self, node: u64) -> bool {
        self.by_node.lock().get(&node).is_some_and(Link::works)
    }

    pub(crate) fn works_both_ways(&self, node: u64) -> bool {
        let links = self.by_node.lock();
        let Some(link) = links.get(&node) else { return false };
        link.works() && link.other_side.is_none_or(|other| other.reaches_caller)
    }

    /// Whether this node reaches a member, however slowly, that would serve a majority as the leader.
    pub(crate) fn can_lead(&self, node: u64) -> bool {
        let links = self.by_node.lock();
        let Some(link) = links.get(&node) else { return false };
        let is_current = link.answered_at.is_some_and(|at| at.elapsed() < WORKS_FOR);
        is_current && link.other_side.is_some_and(|other| other.can_lead)
    }

    pub(crate) fn unreached(&self) -> Vec<u64> {
        let links = self.by_node.lock();
        let unreached = links.iter().filter(|(_, link)| link.is_unreached());
        unreached.map(|(id, _)| *id).collect()
    }

    /// The members that have lately answered quickly. A slow or new member is neither reached nor unreached.
    pub(crate) fn reached(&self) -> Vec<u64> {
        let links = self.by_node.lock();
        let reached = links.iter().filter(|(_, link)| link.is_reached());
        reached.map(|(id, _)| *id).collect()
    }

    /// Whether the calls to a member are known to fail, or to be slow.
    pub(crate) fn is_failing(&self, node: u64) -> bool {
        self.by_node.lock().get(&node).is_some_and(|link| !link.is_reached())
    }

    /// Whether a member has said that its own calls to this node fail, so that its reports do not arrive.
    pub(crate) fn cannot_call_back(&self, node: u64) -> bool {
        let other_side = self.by_node.lock().get(&node).and_then(|link| link.other_side);
        other_side.is_some_and(|other| !other.reaches_caller)
    }
}

impl Inner {
    /// The time that the distance of the voters adds to a request that needs a quorum. Timeouts are longer by this time.
    pub(crate) fn travel_time(&self) -> Duration {
        Duration::from_millis(self.links.travel_ms.load(Ordering::Relaxed))
    }

    pub(crate) fn update_travel_time(&self) {
        let mut round_trips = self.links.recent_round_trips();
        round_trips.retain(|id, _| self.raft.is_voter(*id));
        let longest = round_trips.into_values().max().unwrap_or_default();
        self.raft.set_round_trip(millis(longest));
        self.links
            .travel_ms
            .store(millis(longest * ROUND_TRIPS_OF_A_REQUEST), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivery(millis: u64, other_side: Option<LinkState>) -> Result<Delivery, PeerError> {
        let took = Duration::from_millis(millis);
        Ok(Delivery { took, other_side })
    }

    #[tokio::test(start_paused = true)]
    async fn a_link_works_while_both_sides_get_quick_responses() {
        let links = Links::new(Duration::from_millis(750));
        let state = |reaches_caller| {
            Some(LinkState {
                reaches_caller,
                can_lead: true,
            })
        };
        links.record(2, delivery(1, state(true)));
        links.record(3, delivery(1, state(false)));
        links.record(4, delivery(520, state(true)));
        links.record(5, delivery(1, None));
        let nodes = [2, 3, 4, 5];
        assert_eq!(nodes.map(|id| links.works_both_ways(id)), [true, false, false, true]);
        assert_eq!(nodes.map(|id| links.can_lead(id)), [true, true, true, false]);

        tokio::time::advance(WORKS_FOR).await;
        assert!(!links.works_both_ways(2) && !links.can_lead(2));
    }

    #[tokio::test(start_paused = true)]
    async fn dropped_and_slow_calls_are_reported_within_seconds() {
        let links = Links::new(Duration::from_millis(750));
        for node in [2, 3, 4] {
            links.record(node, delivery(1, None));
        }
        tokio::time::advance(REPORTED_AFTER).await;
        links.record(2, Err(PeerError::Timeout { id: 2 }));
        links.record(3, delivery(1000, None));
        links.record(4, delivery(1, None));
        assert_eq!((links.unreached(), links.reached()), (vec![2], vec![4]));
    }

    #[test]
    fn load_is_no_distance_and_one_failure_is_no_outage() {
        let links = Links::new(Duration::from_millis(750));
        for millis in [900, 150, 400] {
            links.record(2, delivery(millis, None));
        }
        links.record(2, Err(PeerError::Timeout { id: 2 }));
        assert_eq!(links.round_trips(), [(2, Duration::from_millis(150))].into());
        assert!(links.unreached().is_empty());

        for _ in 0..2 {
            links.record(2, Err(PeerError::Timeout { id: 2 }));
        }
        assert!(links.round_trips().is_empty());
        assert_eq!(links.unreached(), [2]);
    }
}
