//! Hashes and checks passwords: cheap hashes at once, slow ones on a limited number of blocking threads with limited memory and a
//! limited queue.

use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ::argon2::Block;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};
use zeroize::Zeroizing;

use super::algorithm::Algorithm;
use super::error::HashError;
use super::memory::MemoryCache;
use super::settings::Settings;
use super::stored::StoredHash;

/// Statistics cover the waiting times of the latest hashes.
const SAMPLES: usize = 512;
/// The assumed duration of a hash until the first one has ended.
const INITIAL_DURATION: Duration = Duration::from_millis(50);

/// Statistics of the pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HashStats {
    /// Maximum of concurrent hashes.
    pub threads: usize,
    /// Maximum of memory for all hashes together.
    pub memory_bytes: u64,
    /// Hashes that run now.
    pub running: usize,
    /// Hashes in the queue.
    pub waiting: usize,
    /// Completed hashes since the start.
    pub done: u64,
    /// Hashes refused as overload since the start.
    pub refused: u64,
    /// Median of the time in the queue.
    pub wait_p50: Duration,
    /// 99th percentile of the time in the queue.
    pub wait_p99: Duration,
    /// Maximum of the time in the queue.
    pub wait_max: Duration,
}

/// The result of a password check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PasswordCheck {
    pub is_correct: bool,
    /// The time in the queue.
    pub waited: Duration,
}

/// Hashes and checks passwords. Clones share their limits.
#[derive(Clone)]
pub struct Hasher(Arc<HashPool>);

impl fmt::Debug for Hasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Hasher").field(&self.stats()).finish()
    }
}

struct HashPool {
    thread_count: usize,
    threads: Arc<Semaphore>,
    memory_kib: u32,
    /// One permit for each KiB. The semaphore is fair, so small hashes cannot overtake a large one forever.
    memory: Arc<Semaphore>,
    cache: MemoryCache,
    max_waiting: usize,
    /// One permit for each place in the queue.
    queue: Semaphore,
    max_wait: Duration,
    done: AtomicU64,
    refused: AtomicU64,
    /// Moving average of the duration of a hash, in nanoseconds.
    average_nanos: AtomicU64,
    waits: Mutex<VecDeque<Duration>>,
}

/// The right to run a hash. Moves to its thread: a caller that gives up does not make the thread free.
struct HashPermit {
    _memory: OwnedSemaphorePermit,
    _thread: OwnedSemaphorePermit,
}

impl Hasher {
    /// Creates a pool with these limits.
    pub fn new(settings: &Settings) -> Self {
        let (thread_count, memory_kib) = (settings.thread_count(), settings.memory_kib());
        let max_waiting = settings.queue.min(Semaphore::MAX_PERMITS);
        Self(Arc::new(HashPool {
            thread_count,
            threads: Arc::new(Semaphore::new(thread_count)),
            memory_kib,
            memory: Arc::new(Semaphore::new(memory_kib as usize)),
            cache: MemoryCache::new(memory_kib),
            max_waiting,
            queue: Semaphore::new(max_waiting),
            max_wait: Duration::from_millis(settings.queue_timeout_ms),
            done: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            average_nanos: AtomicU64::new(nanos(INITIAL_DURATION)),
            waits: Mutex::default(),
        }))
    }

    /// Fails if the algorithm needs more memory than the pool has.
    pub fn check(&self, algorithm: &Algorithm) -> Result<(), HashError> {
        self.check_memory(algorithm.dummy().memory_kib())
    }

    /// Hashes a new password with a random salt.
    pub async fn hash(&self, algorithm: &Algorithm, password: &[u8]) -> Result<String, HashError> {
        let dummy = algorithm.dummy();
        if dummy.is_cheap() {
            return algorithm.hash(password, &mut Vec::new());
        }
        let (hash, _) = self
            .run(dummy.memory_kib(), None, new_hash(algorithm, password))
            .await?;
        Ok(hash)
    }

    /// Hashes a password only if no login has to wait for it. Returns `None` otherwise.
    pub async fn hash_if_idle(&self, algorithm: &Algorithm, password: &[u8]) -> Result<Option<String>, HashError> {
        let dummy = algorithm.dummy();
        if dummy.is_cheap() {
            return algorithm.hash(password, &mut Vec::new()).map(Some);
        }
        self.run_if_idle(dummy.memory_kib(), new_hash(algorithm, password))
            .await
    }

    /// Checks a password against a stored hash.
    pub async fn verify(&self, stored: &StoredHash, password: &[u8]) -> Result<PasswordCheck, HashError> {
        self.verify_and_report(stored, password, None, |_| {}).await
    }

    /// Like [`Self::verify`]. A hash that cannot end before the deadline fails as overload.
    /// `report` gets the result of a hash that has started, even if the caller no longer waits.
    pub async fn verify_and_report(
        &self,
        stored: &StoredHash,
        password: &[u8],
        deadline: Option<Instant>,
        report: impl FnOnce(bool) + Send + 'static,
    ) -> Result<PasswordCheck, HashError> {
        let report = move |is_correct: &bool| report(*is_correct);
        let (is_correct, waited) = if stored.is_cheap() {
            (
                stored.verify(password, &mut Vec::new()).inspect(report)?,
                Duration::ZERO,
            )
        } else {
            let (stored, password) = (stored.clone(), Zeroizing::new(password.to_vec()));
            self.run(stored.memory_kib(), deadline, move |memory| {
                stored.verify(&password, memory).inspect(report)
            })
            .await?
        };
        Ok(PasswordCheck { is_correct, waited })
    }

    fn check_memory(&self, kib: u32) -> Result<(), HashError> {
        let limit_kib = self.0.memory_kib;
        if kib > limit_kib {
            return Err(HashError::TooLarge { kib, limit_kib });
        }
        Ok(())
    }

    /// Runs a hash, and returns its result and the time in the queue.
    async fn run<T: Send + 'static>(
        &self,
        kib: u32,
        deadline: Option<Instant>,
        hash: impl FnOnce(&mut Vec<Block>) -> Result<T, HashError> + Send + 'static,
    ) -> Result<(T, Duration), HashError> {
        self.check_memory(kib)?;
        let started = Instant::now();
        let permit = match self.try_acquire(kib) {
            Some(permit) => Ok(permit),
            None => self.wait(kib, deadline).await,
        };
        let waited = started.elapsed();
        self.record_wait(waited);
        let result = match (permit, deadline) {
            (Err(error), _) => Err(error),
            (Ok(permit), None) => self.execute(kib, permit, None, hash).await,
            (Ok(_), Some(deadline)) if deadline <= Instant::now() => Err(HashError::Overloaded),
            (Ok(permit), Some(deadline)) => {
                let result = timeout_at(deadline, self.execute(kib, permit, Some(deadline), hash)).await;
                result.unwrap_or(Err(HashError::TimedOut))
            }
        };
        if matches!(result, Err(HashError::Overloaded | HashError::TimedOut)) {
            self.0.refused.fetch_add(1, Ordering::Relaxed);
        }
        Ok((result?, waited))
    }

    /// Runs a hash only if it can start at once and no other waits.
    async fn run_if_idle<T: Send + 'static>(
        &self,
        kib: u32,
        hash: impl FnOnce(&mut Vec<Block>) -> Result<T, HashError> + Send + 'static,
    ) -> Result<Option<T>, HashError> {
        self.check_memory(kib)?;
        let is_idle = self.waiting() == 0;
        match self.try_acquire(kib).filter(|_| is_idle) {
            Some(permit) => self.execute(kib, permit, None, hash).await.map(Some),
            None => Ok(None),
        }
    }

    /// Estimates how long a new hash would wait.
    pub fn expected_wait(&self) -> Duration {
        let (waiting, concurrent) = (self.waiting() as u64, self.running().max(1) as u64);
        Duration::from_nanos(self.0.average_nanos.load(Ordering::Relaxed).saturating_mul(waiting) / concurrent)
    }

    /// Estimates how many hashes can be completed within a time.
    pub fn capacity(&self, time: Duration) -> usize {
        let hashes = nanos(time) / self.0.average_nanos.load(Ordering::Relaxed).max(1);
        let hashes = usize::try_from(hashes).unwrap_or(usize::MAX);
        hashes.saturating_mul(self.running().max(1))
    }

    pub fn stats(&self) -> HashStats {
        let mut waits: Vec<_> = self.waits().iter().copied().collect();
        waits.sort_unstable();
        let percentile = |percent: usize| {
            let index = (waits.len() * percent).div_ceil(100).saturating_sub(1);
            waits.get(index).copied().unwrap_or_default()
        };
        HashStats {
            threads: self.0.thread_count,
            memory_bytes: u64::from(self.0.memory_kib) << 10,
            running: self.running(),
            waiting: self.waiting(),
            done: self.0.done.load(Ordering::Relaxed),
            refused: self.0.refused.load(Ordering::Relaxed),
            wait_p50: percentile(50),
            wait_p99: percentile(99),
            wait_max: percentile(100),
        }
    }

    /// Hashes that run now. If others wait for memory, this can be less than the number of threads.
    fn running(&self) -> usize {
        self.0.thread_count.saturating_sub(self.0.threads.available_permits())
    }

    fn waiting(&self) -> usize {
        self.0.max_waiting - self.0.queue.available_permits()
    }

    /// Acquires both permits if no other hash waits for them.
    fn try_acquire(&self, kib: u32) -> Option<HashPermit> {
        Some(HashPermit {
            _memory: Arc::clone(&self.0.memory).try_acquire_many_owned(kib).ok()?,
            _thread: Arc::clone(&self.0.threads).try_acquire_owned().ok()?,
        })
    }

    async fn wait(&self, kib: u32, deadline: Option<Instant>) -> Result<HashPermit, HashError> {
        let max_wait = self.max_wait(deadline).ok_or(HashError::Overloaded)?;
        let _place = self.0.queue.try_acquire().map_err(|_| HashError::Overloaded)?;
        // Memory first: a hash that waits for it must not block a thread for hashes that need none.
        let permit = async {
            Some(HashPermit {
                _memory: Arc::clone(&self.0.memory).acquire_many_owned(kib).await.ok()?,
                _thread: Arc::clone(&self.0.threads).acquire_owned().await.ok()?,
            })
        };
        let permit = timeout(max_wait, permit).await.map_err(|_| HashError::Overloaded)?;
        permit.ok_or(HashError::Stopped)
    }

    /// How long a hash may wait; `None` if it could not be completed before the deadline.
    fn max_wait(&self, deadline: Option<Instant>) -> Option<Duration> {
        let Some(deadline) = deadline else {
            return Some(self.0.max_wait);
        };
        // 50 % more than the average, because a hash that ends after the deadline is wasted.
        let average = self.0.average_nanos.load(Ordering::Relaxed);
        let duration = Duration::from_nanos(average.saturating_add(average / 2));
        let remaining = deadline
            .saturating_duration_since(Instant::now())
            .checked_sub(duration)?;
        (self.expected_wait() <= remaining).then(|| remaining.min(self.0.max_wait))
    }

    async fn execute<T: Send + 'static>(
        &self,
        kib: u32,
        permit: HashPermit,
        deadline: Option<Instant>,
        hash: impl FnOnce(&mut Vec<Block>) -> Result<T, HashError> + Send + 'static,
    ) -> Result<T, HashError> {
        let pool = Arc::clone(&self.0);
        let task = move || {
            // Released before the caller gets the result, so that it finds the thread free.
            let _permit = permit;
            let started = Instant::now();
            if deadline.is_some_and(|deadline| started >= deadline) {
                return Err(HashError::Overloaded);
            }
            let result = hash(&mut pool.cache.take(kib).blocks);
            // If two threads do this at once, one sample is lost.
            let average = pool.average_nanos.load(Ordering::Relaxed);
            let average = average - average / 8 + nanos(started.elapsed()) / 8;
            pool.average_nanos.store(average, Ordering::Relaxed);
            pool.done.fetch_add(1, Ordering::Relaxed);
            result
        };
        // The task fails if the hash panics.
        tokio::task::spawn_blocking(task)
            .await
            .unwrap_or(Err(HashError::Stopped))
    }

    fn record_wait(&self, waited: Duration) {
        let mut waits = self.waits();
        if waits.len() == SAMPLES {
            waits.pop_front();
        }
        waits.push_back(waited);
    }

    fn waits(&self) -> MutexGuard<'_, VecDeque<Duration>> {
        self.0.waits.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

fn new_hash(
    algorithm: &Algorithm,
    password: &[u8],
) -> impl FnOnce(&mut Vec<Block>) -> Result<String, HashError> + Send + use<> {
    let (algorithm, password) = (algorithm.clone(), Zeroizing::new(password.to_vec()));
    move |memory| algorithm.hash(&password, memory)
}

#[cfg(test)]
mod tests;
