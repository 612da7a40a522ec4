//! How this node reaches each other member, as the delivery of its reports shows.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::handle::Inner;
use super::reports::millis;
use crate::wire::PeerError;

/// The quickest of this many deliveries shows the distance of a member, whatever its load.
const TIMED_DELIVERIES: usize = 10;
/// A member is unreached after this many failures in a row.
const FAILURES: u32 = 3;
/// A request passes the link to the leader, waits for a heartbeat that is on its way and for its own, and can follow an earlier
/// request that does the same.
const ROUND_TRIPS_OF_A_REQUEST: u32 = 5;

#[derive(Default)]
pub(super) struct Links {
    by_node: Mutex<BTreeMap<u64, Link>>,
    /// Each write reads this, so it is not computed each time.
    travel_ms: AtomicU64,
}

#[derive(Default)]
struct Link {
    durations: VecDeque<Duration>,
    failures: u32,
}

impl Links {
    /// Records how long a delivery has taken, or its error. Logs when the node becomes unreachable or reachable.
    pub(super) fn record(&self, node: u64, delivery: Result<Duration, PeerError>) {
        let mut links = self.by_node.lock();
        let link = links.entry(node).or_default();
        match delivery {
            Ok(took) => {
                if link.failures >= FAILURES {
                    tracing::info!(node, "node reachable again");
                }
                link.failures = 0;
                link.durations.push_front(took);
                link.durations.truncate(TIMED_DELIVERIES);
            }
            Err(error) => {
                link.failures = link.failures.saturating_add(1);
                if link.failures == FAILURES {
                    tracing::warn!(node, %error, "node unreachable");
                }
            }
        }
    }

    pub(super) fn retain(&self, is_member: impl Fn(u64) -> bool) {
        self.by_node.lock().retain(|id, _| is_member(*id));
    }

    /// The round trip to each member that this node reaches.
    pub(super) fn round_trips(&self) -> BTreeMap<u64, Duration> {
        let links = self.by_node.lock();
        let reached = links.iter().filter(|(_, link)| link.failures < FAILURES);
        reached
            .filter_map(|(id, link)| Some((*id, *link.durations.iter().min()?)))
            .collect()
    }

    pub(super) fn has_taken_last_report(&self, node: u64) -> bool {
        self.by_node.lock().get(&node).is_some_and(|link| link.failures == 0)
    }

    pub(super) fn unreached(&self) -> Vec<u64> {
        let links = self.by_node.lock();
        let unreached = links.iter().filter(|(_, link)| link.failures >= FAILURES);
        unreached.map(|(id, _)| *id).collect()
    }
}

impl Inner {
    /// The time that the distance of the voters adds to a request that needs a quorum. Timeouts are longer by this time.
    pub(super) fn travel_time(&self) -> Duration {
        Duration::from_millis(self.links.travel_ms.load(Ordering::Relaxed))
    }

    pub(super) fn update_travel_time(&self) {
        let mut round_trips = self.links.round_trips();
        round_trips.retain(|id, _| self.raft.is_voter(*id));
        let longest = round_trips.into_values().max().unwrap_or_default();
        self.links
            .travel_ms
            .store(millis(longest * ROUND_TRIPS_OF_A_REQUEST), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_is_no_distance_and_one_failure_is_no_outage() {
        let links = Links::default();
        for millis in [900, 150, 400] {
            links.record(2, Ok(Duration::from_millis(millis)));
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
