//! Makes brokers check all their clients and cached rules when the time of this node may have been corrected.
//!
//! A ban, an expiry or the end of an overlap can apply again then, although the store has not changed.

use std::sync::Arc;
use std::time::Duration;

use portcullis_model::auth::Feature;
use portcullis_store::{WriteOptions, command};
use tokio::time::{MissedTickBehavior, interval};

use super::service::LoginService;

const INTERVAL: Duration = Duration::from_millis(250);
/// A smaller jump lets a client keep a right for no longer than the clocks of two nodes may differ.
const MIN_JUMP: Duration = Duration::from_secs(10);

impl LoginService {
    /// Writes a revocation after each jump, because a broker takes each revision from the node that reports it first. Never returns.
    pub async fn keep_announcing_clock_jumps(self: Arc<Self>) {
        let started = self.clock.instant();
        // This changes only if the clock is set or outvoted.
        let time_of_start = || {
            let uptime = self.clock.instant().since(started);
            i128::from(self.clock.now().0) - uptime.as_millis().cast_signed()
        };
        let mut announced = time_of_start();
        self.cluster.caught_up().await;
        self.first_revision();

        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut has_jumped = false;
        loop {
            ticks.tick().await;
            let present = time_of_start();
            has_jumped |= present.abs_diff(announced) > MIN_JUMP.as_millis();
            if !has_jumped || !self.store.has(Feature::Tickets) {
                continue;
            }
            match self
                .cluster
                .write(&WriteOptions::system(), command::AnnounceEndOfTickets)
                .await
            {
                Ok(_) => {
                    announced = present;
                    has_jumped = false;
                }
                Err(error) => tracing::debug!(%error, "jump of the clock not announced yet"),
            }
        }
    }

    /// Whether a broker has last read the changes before this process began to serve. No node notices a correction while all are
    /// stopped, but the election after their start raises the revision.
    pub(crate) fn can_have_missed_clock_jump(&self, seen_revision: u64) -> bool {
        seen_revision < self.first_revision()
    }

    fn first_revision(&self) -> u64 {
        *self.caches.first_revision.get_or_init(|| self.store.applied().index)
    }
}
