//! Limits running and waiting lookups of a backend.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use portcullis_model::auth::{ProviderError, Reason};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Each client gets a part of the places, so that one client cannot lock out others.
pub(super) struct LookupLimiter {
    pool_size: usize,
    max_waiting: usize,
    places: LookupPlaces,
    client_places: Mutex<HashMap<u64, LookupPlaces>>,
}

#[derive(Clone)]
struct LookupPlaces {
    /// Each lookup holds a permit of `all` while it waits or runs.
    all: Arc<Semaphore>,
    running: Arc<Semaphore>,
}

impl LookupPlaces {
    fn new(all: usize, running: usize) -> Self {
        Self {
            all: Arc::new(Semaphore::new(all)),
            running: Arc::new(Semaphore::new(running)),
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct LookupCounts {
    pub(super) running: usize,
    pub(super) waiting: usize,
}

/// Permission for one lookup, until it is dropped.
pub(super) struct LookupPermit {
    _places: [OwnedSemaphorePermit; 4],
}

impl LookupLimiter {
    pub(super) fn new(pool_size: usize, max_waiting: usize) -> Self {
        Self {
            pool_size,
            max_waiting,
            places: LookupPlaces::new(pool_size + max_waiting, pool_size),
            client_places: Mutex::default(),
        }
    }

    /// Waits for a permit. Fails at once if no place in the queue is free.
    pub(super) async fn acquire(&self, client: u64) -> Result<LookupPermit, ProviderError> {
        let places = self.places.clone();
        let client_places = self.places_of(client);
        let place = places.all.try_acquire_owned().map_err(|_| self.queue_is_full())?;
        let client_place = client_places.all.try_acquire_owned().map_err(|_| {
            let why = "too many lookups of the same user are running or waiting (`pool_size`, `max_waiting`)";
            ProviderError::new(Reason::Overloaded, why)
        })?;
        let client_turn = client_places
            .running
            .acquire_owned()
            .await
            .map_err(|_| self.queue_is_full())?;
        let turn = places.running.acquire_owned().await.map_err(|_| self.queue_is_full())?;
        Ok(LookupPermit {
            _places: [place, client_place, client_turn, turn],
        })
    }

    fn queue_is_full(&self) -> ProviderError {
        let why = format!(
            "{} lookups are running (`pool_size`) and {} are waiting (`max_waiting`)",
            self.pool_size, self.max_waiting
        );
        ProviderError::new(Reason::Overloaded, why)
    }

    fn places_of(&self, client: u64) -> LookupPlaces {
        let all = self.pool_size + self.max_waiting;
        let mut clients = self.client_places.lock();
        if clients.len() > 2 * all {
            // Forget the clients that hold no permit.
            clients.retain(|_, places| Arc::strong_count(&places.all) > 1);
        }
        let new = || LookupPlaces::new(share(all), share(self.pool_size));
        clients.entry(client).or_insert_with(new).clone()
    }

    pub(super) fn usage(&self) -> LookupCounts {
        let all = (self.pool_size + self.max_waiting).saturating_sub(self.places.all.available_permits());
        let running = self.pool_size.saturating_sub(self.places.running.available_permits());
        LookupCounts {
            running,
            waiting: all.saturating_sub(running),
        }
    }
}

/// The places for one client: three quarters, at least one.
fn share(places: usize) -> usize {
    places.saturating_sub((places / 4).max(1)).max(1)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use portcullis_model::auth::Reason;

    use super::{LookupCounts, LookupLimiter};

    #[tokio::test]
    async fn lookups_beyond_the_queue_fail_at_once() {
        let limiter = LookupLimiter::new(1, 1);
        let first = limiter.acquire(1).await.ok().unwrap();
        let mut second = Box::pin(limiter.acquire(2));
        assert!((&mut second).now_or_never().is_none());
        assert_eq!(limiter.usage(), LookupCounts { running: 1, waiting: 1 });
        let error = limiter.acquire(3).await.err().unwrap();
        assert_eq!(error.reason, Reason::Overloaded);
        assert!(error.detail.contains("`pool_size`"));
        drop(first);
        let second = second.now_or_never().unwrap().ok().unwrap();
        assert_eq!(limiter.usage(), LookupCounts { running: 1, waiting: 0 });
        drop(second);
        assert_eq!(limiter.usage(), LookupCounts { running: 0, waiting: 0 });
    }

    #[tokio::test]
    async fn one_client_cannot_use_the_whole_pool() {
        let limiter = LookupLimiter::new(8, 8);
        let permits: Vec<_> = std::iter::from_fn(|| limiter.acquire(1).now_or_never()).collect();
        assert_eq!(permits.len(), 6);
        assert!(limiter.acquire(2).now_or_never().is_some_and(|permit| permit.is_ok()));
    }

    #[tokio::test]
    async fn one_client_cannot_use_the_whole_queue() {
        let limiter = LookupLimiter::new(2, 6);
        let mut lookups: Vec<_> = (0..6).map(|_| Box::pin(limiter.acquire(1))).collect();
        let permits: Vec<_> = lookups.iter_mut().filter_map(|lookup| lookup.now_or_never()).collect();
        assert_eq!(permits.len(), 1);
        let error = limiter.acquire(1).await.err().unwrap();
        assert_eq!(error.reason, Reason::Overloaded);
        assert!(error.detail.contains("the same user"), "{error}");
        assert!(limiter.acquire(2).now_or_never().is_some_and(|permit| permit.is_ok()));
    }
}
