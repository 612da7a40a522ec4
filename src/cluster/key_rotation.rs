//! Replaces the secret keys that all nodes share. The leader draws a new key and writes it to the log.

use std::sync::Weak;
use std::time::Duration;

use tokio::time::MissedTickBehavior;

use super::handle::{Cluster, Inner};
use crate::auth::{ClusterKey, KeyRing as _, Timestamp};
use crate::store::{Command, WriteOptions};

/// The leader also checks when the node becomes ready, so that a new cluster soon has its first key.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The three newest keys are kept, and a SCRAM exchange takes up to 30 seconds.
const MIN_PERIOD: Duration = Duration::from_secs(15);

/// Rotates the keys until the cluster is dropped.
pub(super) async fn keep_rotating(inner: Weak<Inner>) {
    let mut ticks = tokio::time::interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let Some(mut ready) = inner.upgrade().map(|inner| inner.ready.subscribe()) else {
        return;
    };
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            Ok(()) = ready.changed() => {}
        }
        let Some(inner) = inner.upgrade() else { return };
        let cluster = Cluster { inner };
        if let Some(newest) = cluster.key_to_replace()
            && let Err(error) = cluster.rotate_keys(newest).await
        {
            // Another leader was faster, or there is no quorum.
            tracing::debug!(%error, "keys not rotated");
        }
    }
}

impl Cluster {
    /// The id of the newest key (0: none) if this node leads and the key is old enough.
    fn key_to_replace(&self) -> Option<u32> {
        let inner = &self.inner;
        if inner.cluster_id.get().is_none() || !self.is_leader() {
            return None;
        }
        let keys = inner.store.shared_keys();
        let Some(newest) = keys.as_ref().and_then(|keys| keys.sealing.first()) else {
            return Some(0);
        };
        let period = Duration::from_secs(inner.settings.exchange_key_s).max(MIN_PERIOD);
        is_over(newest.since, period, inner.clock.now()).then_some(newest.id)
    }

    async fn rotate_keys(&self, newest: u32) -> Result<(), String> {
        let command = Command::RotateKeys {
            newest,
            sealing: random_key()?,
            decoy: random_key()?,
            cache: random_key()?,
        };
        let outcome = self.write(&WriteOptions::system(), command).await;
        let revision = outcome.map_err(|error| error.to_string())?.revision;
        tracing::info!(revision, "keys rotated");
        Ok(())
    }
}

fn random_key() -> Result<ClusterKey, String> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| format!("no random bytes for a key: {error}"))?;
    Ok(ClusterKey::new(bytes))
}

fn is_over(since: Timestamp, period: Duration, now: Timestamp) -> bool {
    let period = u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
    now.0 >= since.0.saturating_add(period)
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
