//! Limits running and waiting lookups of a backend.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{ProviderError, Reason};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};

/// How often a waiting lookup checks whether its turn will come in time.
const FORECAST_INTERVAL: Duration = Duration::from_millis(250);

/// Each client gets a part of the places, so that one client cannot lock out others.
pub(super) struct LookupLimiter {
    pool_size: usize,
    max_waiting: usize,
    places: LookupPlaces,
    client_places: Mutex<HashMap<u64, LookupPlaces>>,
    /// The lookups for which nobody waits need one of these permits first, so they never fill the pool or the queue.
    background: Arc<Semaphore>,
    /// The lookups that have had their turn since the start.
    turns: AtomicU64,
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
    _background: Option<OwnedSemaphorePermit>,
}

impl LookupLimiter {
    pub(super) fn new(pool_size: usize, max_waiting: usize) -> Self {
        Self {
            pool_size,
            max_waiting,
            places: LookupPlaces::new(pool_size + max_waiting, pool_size),
            client_places: Mutex::default(),
            background: Arc::new(Semaphore::new(background_share(pool_size))),
            turns: AtomicU64::new(0),
        }
    }

    /// Waits until a lookup for which nobody waits may ask for its permit.
    pub(super) async fn background_turn(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.background).acquire_owned().await.ok()
    }

    /// Like [`Self::acquire`], but fails as soon as the pace of the queue shows that the turn would come after `deadline`. A broker such
    /// as EMQX sends the requests of other clients behind a waiting one.
    pub(super) async fn acquire_in_time(&self, client: u64, deadline: Instant) -> Result<LookupPermit, ProviderError> {
        let started = Instant::now();
        let ahead = self.usage().waiting as u64;
        let earlier_turns = self.turns.load(Ordering::Relaxed);
        let mut permit = pin!(self.acquire(client));
        loop {
            if let Ok(permit) = timeout(FORECAST_INTERVAL, &mut permit).await {
                return permit;
            }
            let turns = self.turns.load(Ordering::Relaxed) - earlier_turns;
            // A few turns do not show the pace.
            if turns >= self.pool_size as u64
                && started + started.elapsed().mul_f64(ahead as f64 / turns as f64) > deadline
            {
                let why = format!("the {ahead} lookups before this one take too long (`pool_size`)");
                return Err(ProviderError::new(Reason::Overloaded, why));
            }
        }
    }

    /// Like [`Self::acquire`] until the broker gives its login up. Then the lookup lets those pass for which a broker still waits.
    pub(super) async fn acquire_awaited_until(&self, client: u64, end: Instant) -> Result<LookupPermit, ProviderError> {
        if Instant::now() < end
            && let Ok(permit) = timeout_at(end, self.acquire(client)).await
        {
            return permit;
        }
        let background = self.background_turn().await;
        Ok(LookupPermit {
            _background: background,
            ..self.acquire(client).await?
        })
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
        self.turns.fetch_add(1, Ordering::Relaxed);
        Ok(LookupPermit {
            _places: [place, client_place, client_turn, turn],
            _background: None,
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

/// The lookups that may run in the background: seven eighths, at least one.
fn background_share(places: usize) -> usize {
    places.saturating_sub((places / 8).max(1)).max(1)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt as _;
    use futures_util::future::join_all;
    use portcullis_model::auth::Reason;
    use tokio::time::{Instant, timeout};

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

    #[tokio::test(start_paused = true)]
    async fn a_lookup_whose_turn_would_come_too_late_fails_early() {
        let limiter = LookupLimiter::new(8, 1024);
        let started = Instant::now();
        let look_up = async |client| {
            let permit = limiter.acquire_in_time(client, started + Duration::from_secs(4)).await;
            let waited = started.elapsed();
            if permit.is_ok() {
                let _backend = timeout(Duration::from_secs(1), std::future::pending::<()>()).await;
            }
            (permit.is_ok(), waited)
        };
        let ends = join_all((0..300).map(look_up)).await;
        assert!(ends.iter().take(24).all(|(has_run, _)| *has_run));
        for (has_run, waited) in ends.iter().skip(48) {
            assert!(!has_run && *waited < Duration::from_millis(1300), "{waited:?}");
        }
    }

    #[tokio::test]
    async fn logins_that_were_given_up_leave_room_for_one_that_is_awaited() {
        let limiter = LookupLimiter::new(8, 8);
        let past = Instant::now();
        let given_up = (0..20).filter_map(|client| limiter.acquire_awaited_until(client, past).now_or_never());
        let permits: Vec<_> = given_up.collect();
        assert_eq!(permits.len(), 7);
        let awaited = limiter.acquire_awaited_until(99, past + Duration::from_secs(600));
        assert!(awaited.now_or_never().is_some_and(|permit| permit.is_ok()));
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
