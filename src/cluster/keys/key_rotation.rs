//! Replaces the secret keys that all nodes share. The leader draws a new key and writes it to the log.

use std::sync::{Arc, Weak};
use std::time::Duration;

use portcullis_model::auth::{Clock as _, KeyRing as _, Timestamp};
use portcullis_store::{WriteOptions, command};

use super::key_ring::random_key;
use crate::background::ticks_every;
use crate::error::ClusterError;
use crate::handle::{Cluster, Inner};

/// The first rotation names this id as the key that it replaces.
const NO_KEY_YET: u32 = 0;
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// How often the keys are checked. This is also the pause between two batches of records that are encrypted again.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The three newest keys are kept, and a SCRAM exchange takes up to 30 seconds.
const MIN_PERIOD: Duration = Duration::from_secs(15);
/// A key that is dated further in the future was created with a wrong clock, and its age is unknown.
const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(3600);

/// Maintains the key ring and rotates the keys until the cluster is dropped.
pub(crate) async fn keep_rotating(inner: Weak<Inner>) {
    let mut ticks = ticks_every(CHECK_INTERVAL);
    let mut cursor = Vec::new();
    let mut backoff = CHECK_INTERVAL;
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        if !inner.reads.confirmed_at.exists() {
            continue;
        }
        let cluster = Cluster { inner };
        let error = Box::pin(cluster.maintain_key_ring(&mut cursor))
            .await
            .err()
            .map(|error| Arc::new(error.why()));
        let previous = cluster.inner.keys.ring_error.swap(error.clone());
        if error != previous
            && let Some(error) = &error
        {
            tracing::warn!(%error, "key ring not opened or updated");
        }

        if let Some(newest) = cluster.key_to_replace()
            && let Err(error) = cluster.rotate_keys(newest).await
        {
            // Another leader was faster, or there is no quorum.
            tracing::debug!(%error, "keys not rotated");
        }
        cluster.update_readiness();

        ticks.reset_after(backoff);
        backoff = if error.is_some() {
            MAX_BACKOFF.min(backoff * 2)
        } else {
            CHECK_INTERVAL
        };
    }
}

impl Cluster {
    /// Returns the id of the newest key if this node leads and the key is old enough.
    fn key_to_replace(&self) -> Option<u32> {
        let inner = &self.inner;
        if inner.store.open_keys().is_none() || !self.is_leader() {
            return None;
        }
        let keys = inner.store.shared_keys();
        let Some(newest) = keys.as_ref().and_then(|keys| keys.sealing.first()) else {
            return Some(NO_KEY_YET);
        };
        let period = Duration::from_secs(inner.settings.exchange_key_s).max(MIN_PERIOD);
        is_over(newest.since, period, inner.clock.now()).then_some(newest.id)
    }

    async fn rotate_keys(&self, newest: u32) -> Result<(), ClusterError> {
        let command = command::RotateKeys {
            newest,
            sealing: random_key()?,
            decoy: random_key()?,
            cache: random_key()?,
        };
        let outcome = self.write(&WriteOptions::system(), command).await;
        let revision = outcome?.revision;
        tracing::info!(revision, "keys rotated");
        Ok(())
    }
}

/// Whether a key that was created at `since` must be replaced.
pub(crate) fn is_over(since: Timestamp, period: Duration, now: Timestamp) -> bool {
    now >= since.plus(period) || since > now.plus(MAX_CLOCK_DIFFERENCE)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Timestamp, is_over, random_key};

    #[test]
    fn a_key_is_replaced_after_its_period() {
        let period = Duration::from_secs(60);
        assert!(!is_over(Timestamp(1000), period, Timestamp(60_999)));
        assert!(is_over(Timestamp(1000), period, Timestamp(61_000)));
        assert!(!is_over(Timestamp(61_000), period, Timestamp(1000)));
    }

    #[test]
    fn keys_are_random() {
        assert_ne!(random_key().unwrap(), random_key().unwrap());
    }
}
