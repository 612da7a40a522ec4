//! Decides whether a write that has found no leader waits for the next one.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use portcullis_model::auth::{BoxFuture, Reason};
use tokio::sync::{Mutex, Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::background::ticks_every;
use crate::error::ReadError;
use crate::handle::{Cluster, Inner};
use crate::reads::requirement::ReadRequirement;

/// A write takes one place for each [`BYTES_OF_A_PLACE`] that it has begun.
const PLACES: usize = 4096;
const BYTES_OF_A_PLACE: usize = 16 << 10;
/// A node that has had no quorum for this many election timeouts expects none soon.
const ELECTIONS: u32 = 4;
/// The travel time of distant voters is added.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// All waiting writes share the result of a probe for this time.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct WaitingWrites {
    places: Semaphore,
    last_probe: Mutex<Option<VoterProbe>>,
}

#[derive(Clone, Copy)]
struct VoterProbe {
    ended: Instant,
    has_majority: bool,
}

impl Default for WaitingWrites {
    fn default() -> Self {
        Self {
            places: Semaphore::new(PLACES),
            last_probe: Mutex::default(),
        }
    }
}

impl WaitingWrites {
    fn take_place(&self, bytes: usize) -> Option<SemaphorePermit<'_>> {
        let needed = u32::try_from(bytes.div_ceil(BYTES_OF_A_PLACE)).ok()?;
        self.places.try_acquire_many(needed.max(1)).ok()
    }
}

impl Cluster {
    /// Prepares a linearizable read on which a write depends. Unlike other reads, it waits for the next leader.
    pub fn before_write(&self, timeout: Duration) -> BoxFuture<'_, Result<(), ReadError>> {
        Box::pin(async move {
            let requirement = ReadRequirement {
                linearizable: true,
                min_revision: 0,
            };
            let deadline = Instant::now() + self.inner.settings.write_timeout();
            let mut retries = ticks_every(PROBE_INTERVAL);
            let mut place = None;
            loop {
                let error = match self.before_read(requirement, timeout).await {
                    Err(error) if error.reason == Reason::BackendUnavailable && Instant::now() < deadline => error,
                    result => return result.map(drop),
                };
                drop(place);
                place = Some(self.inner.place_to_wait(0).await.ok_or(error)?);
                retries.tick().await;
            }
        })
    }
}

impl Inner {
    /// Returns `None` if a write of this size must fail now: too many wait already, or no quorum is in sight.
    pub(crate) async fn place_to_wait(&self, bytes: usize) -> Option<SemaphorePermit<'_>> {
        let election = Duration::from_millis(self.raft.settings().election_max_ms);
        if self.freshness().staleness? > self.usual_staleness() + election * ELECTIONS {
            return None;
        }
        let place = self.waiting_writes.take_place(bytes)?;
        let mut last_probe = self.waiting_writes.last_probe.lock().await;
        let probe = match *last_probe {
            Some(probe) if probe.ended.elapsed() < PROBE_INTERVAL => probe,
            _ => *last_probe.insert(VoterProbe {
                has_majority: Box::pin(self.reaches_majority()).await,
                ended: Instant::now(),
            }),
        };
        probe.has_majority.then_some(place)
    }

    /// Asks the voters now, because their reports show a loss only after seconds.
    async fn reaches_majority(&self) -> bool {
        let membership = self.raft.status().membership;
        let timeout = PROBE_TIMEOUT + self.travel_time();
        let mut probes = FuturesUnordered::new();
        for node in self.other_members() {
            if membership.voters.contains(&node.id) {
                probes.push(async move { self.peers.list_members(&node, timeout).await.map(|_| node.id) });
            }
        }
        let mut reached = BTreeSet::from([self.node_id]);
        while !membership.has_majority(|id| reached.contains(&id)) {
            let Some(answer) = probes.next().await else {
                return false;
            };
            reached.extend(answer.ok());
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::WaitingWrites;

    #[test]
    fn the_number_and_the_size_of_waiting_writes_are_limited() {
        let writes = WaitingWrites::default();
        for (bytes, limit) in [(0, 4096), (300, 4096), (1 << 20, 64)] {
            let places: Vec<_> = (0..5000).filter_map(|_| writes.take_place(bytes)).collect();
            assert_eq!(places.len(), limit);
        }
    }
}
