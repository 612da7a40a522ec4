//! Hashes and checks passwords: cheap hashes at once, slow ones on a limited number of blocking threads with limited memory and a
//! limited queue.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ::argon2::Block;
use parking_lot::Mutex;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::time::{Instant, timeout, timeout_at};
use zeroize::Zeroizing;

use super::algorithm::Algorithm;
use super::error::HashError;
use super::generated::is_generated;
use super::memory::MemoryCache;
use super::queue::{Lane, Permit, Queue, QueueLimits};
use super::scram::ScramRecord;
use super::settings::Settings;
use super::stored::StoredHash;

/// Statistics cover the waiting times of the latest hashes.
const SAMPLES: usize = 512;
/// The assumed duration of a hash until the first one has ended.
const INITIAL_DURATION: Duration = Duration::from_millis(50);

/// The value of [`HashPool::wrong_share`] if all passwords are wrong.
const ALL_WRONG: u64 = 1024;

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
pub struct Hasher {
    pool: Arc<HashPool>,
}

impl fmt::Debug for Hasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Hasher").field(&self.stats()).finish()
    }
}

struct FinishedHash<T> {
    output: T,
    /// The time in the queue.
    waited: Duration,
}

struct HashPool {
    queue: Arc<Queue>,
    cache: MemoryCache,
    max_wait: Duration,
    done: AtomicU64,
    refused: AtomicU64,
    /// Moving average of the duration of a hash, in nanoseconds.
    average_nanos: AtomicU64,
    /// Moving average of the share of wrong passwords among slow checks.
    wrong_share: AtomicU64,
    waits: Mutex<VecDeque<Duration>>,
}

impl Hasher {
    /// Creates a pool with these limits.
    pub fn new(settings: &Settings) -> Self {
        let limits = QueueLimits {
            threads: settings.thread_count(),
            spare_threads: settings.spare_threads(),
            memory_kib: settings.memory_kib(),
            waiting: settings.queue,
        };
        let pool = HashPool {
            cache: MemoryCache::new(limits.memory_kib),
            queue: Queue::new(limits),
            max_wait: Duration::from_millis(settings.queue_timeout_ms),
            done: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            average_nanos: AtomicU64::new(nanos(INITIAL_DURATION)),
            wrong_share: AtomicU64::new(0),
            waits: Mutex::default(),
        };
        Self { pool: Arc::new(pool) }
    }

    /// Fails if the algorithm needs more memory than the pool has.
    pub fn check(&self, algorithm: &Algorithm) -> Result<(), HashError> {
        self.check_memory(algorithm.dummy().memory_kib())
    }

    /// Hashes a new password with a random salt, for an operator who waits.
    pub async fn hash(&self, algorithm: &Algorithm, password: &[u8]) -> Result<String, HashError> {
        self.hash_in(Lane::Known, algorithm, password).await
    }

    /// Like [`Self::hash`], in any lane.
    pub async fn hash_in(&self, lane: Lane, algorithm: &Algorithm, password: &[u8]) -> Result<String, HashError> {
        let dummy = algorithm.dummy();
        if dummy.is_cheap() {
            return algorithm.hash(password, &mut Vec::new());
        }
        let algorithm = algorithm.clone();
        let password = Zeroizing::new(password.to_vec());
        let hash = move |memory: &mut Vec<Block>| algorithm.hash(&password, memory);
        Ok(self.run(lane, dummy.memory_kib(), None, hash).await?.output)
    }

    /// Computes SCRAM keys with the salt and the iterations of `present`.
    pub async fn hash_like(&self, present: ScramRecord, password: &[u8]) -> Result<String, HashError> {
        self.hash_like_in(Lane::Known, present, password).await
    }

    async fn hash_like_in(&self, lane: Lane, present: ScramRecord, password: &[u8]) -> Result<String, HashError> {
        let password = Zeroizing::new(password.to_vec());
        let hash = move |_: &mut Vec<Block>| Ok(present.with_password(&password)?.encode());
        let memory_kib = 0;
        Ok(self.run(lane, memory_kib, None, hash).await?.output)
    }

    /// Whether a stored hash is that of this password, and the algorithm would not make a stronger one. Runs in the background lane.
    pub async fn is_current_hash(
        &self,
        encoded: &str,
        algorithm: &Algorithm,
        password: &[u8],
    ) -> Result<bool, HashError> {
        if let Algorithm::Scram(parameters) = algorithm {
            let Ok(present) = ScramRecord::parse(encoded) else {
                return Ok(false);
            };
            if present.parameters != *parameters {
                return Ok(false);
            }
            let keys = self.hash_like_in(Lane::Background, present, password).await?;
            return Ok(keys == encoded);
        }

        let Ok(stored) = StoredHash::parse(encoded) else {
            return Ok(false);
        };
        // Some old hashes ignore the end of a password.
        if !stored.covers(password) {
            return Ok(false);
        }
        if stored.is_weaker_than(algorithm) && !is_generated(encoded) {
            return Ok(false);
        }
        match self
            .verify_and_report(Lane::Background, &stored, password, None, |_| {})
            .await
        {
            Ok(check) => Ok(check.is_correct),
            Err(HashError::Overloaded) => Err(HashError::Overloaded),
            Err(_) => Ok(false),
        }
    }

    /// Checks a password against a stored hash, for an operator who waits.
    pub async fn verify(&self, stored: &StoredHash, password: &[u8]) -> Result<PasswordCheck, HashError> {
        self.verify_and_report(Lane::Known, stored, password, None, |_| {})
            .await
    }

    /// Checks a password on this thread. `None` if the hash is too slow for that.
    pub fn verify_at_once(stored: &StoredHash, password: &[u8]) -> Option<Result<bool, HashError>> {
        if !stored.is_cheap() {
            return None;
        }
        Some(stored.verify(password, &mut Vec::new()))
    }

    /// Like [`Self::verify`]. A hash that cannot end before the deadline fails as overload.
    /// `report` gets the result of a hash that has started, even if the caller no longer waits.
    pub async fn verify_and_report(
        &self,
        lane: Lane,
        stored: &StoredHash,
        password: &[u8],
        deadline: Option<Instant>,
        report: impl FnOnce(bool) + Send + 'static,
    ) -> Result<PasswordCheck, HashError> {
        let report = move |is_correct: &bool| report(*is_correct);
        if let Some(checked) = Self::verify_at_once(stored, password) {
            let is_correct = checked.inspect(report)?;
            let waited = Duration::ZERO;
            return Ok(PasswordCheck { is_correct, waited });
        }
        let kib = stored.memory_kib();
        let stored = stored.clone();
        let password = Zeroizing::new(password.to_vec());
        let verify = move |memory: &mut Vec<Block>| stored.verify(&password, memory).inspect(report);
        let FinishedHash {
            output: is_correct,
            waited,
        } = self.run(lane, kib, deadline, verify).await?;
        add_sample(&self.pool.wrong_share, if is_correct { 0 } else { ALL_WRONG });
        Ok(PasswordCheck { is_correct, waited })
    }

    fn check_memory(&self, kib: u32) -> Result<(), HashError> {
        let limit_kib = self.pool.queue.limits.memory_kib;
        if kib > limit_kib {
            return Err(HashError::TooLarge { kib, limit_kib });
        }
        Ok(())
    }

    /// Waits for a thread and for `kib` KiB of memory, and runs a hash.
    async fn run<T: Send + 'static>(
        &self,
        lane: Lane,
        kib: u32,
        deadline: Option<Instant>,
        hash: impl FnOnce(&mut Vec<Block>) -> Result<T, HashError> + Send + 'static,
    ) -> Result<FinishedHash<T>, HashError> {
        self.check_memory(kib)?;
        let started = Instant::now();
        let permit = self.acquire(lane, kib, deadline).await;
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
            self.pool.refused.fetch_add(1, Ordering::Relaxed);
        }
        Ok(FinishedHash {
            output: result?,
            waited,
        })
    }

    /// Estimates how long the logins in the queue take.
    pub fn expected_wait(&self) -> Duration {
        self.time_of(self.pool.queue.waiting_logins())
    }

    fn time_of(&self, hashes: usize) -> Duration {
        let average = self.pool.average_nanos.load(Ordering::Relaxed);
        let total = average.saturating_mul(hashes as u64);
        Duration::from_nanos(total / self.pool.queue.running().max(1) as u64)
    }

    /// Whether most of the latest slow checks have found a wrong password.
    pub fn is_flooded(&self) -> bool {
        self.pool.wrong_share.load(Ordering::Relaxed) > ALL_WRONG / 2
    }

    /// The most hashes that run at once.
    pub fn max_running(&self) -> usize {
        self.pool.queue.limits.threads + self.pool.queue.limits.spare_threads
    }

    /// Estimates how many hashes can be completed within a time.
    pub fn capacity(&self, time: Duration) -> usize {
        let hashes = nanos(time) / self.pool.average_nanos.load(Ordering::Relaxed).max(1);
        let hashes = usize::try_from(hashes).unwrap_or(usize::MAX);
        hashes.saturating_mul(self.pool.queue.running().max(1))
    }

    /// Estimates how many logins with a slow hash all threads can check in a minute.
    pub fn per_minute(&self) -> u64 {
        let of_thread = nanos(Duration::from_secs(60)) / self.pool.average_nanos.load(Ordering::Relaxed).max(1);
        of_thread.saturating_mul(self.pool.queue.limits.threads as u64)
    }

    pub fn stats(&self) -> HashStats {
        let mut waits: Vec<_> = self.pool.waits.lock().iter().copied().collect();
        waits.sort_unstable();
        let percentile = |percent: usize| {
            let index = (waits.len() * percent).div_ceil(100).saturating_sub(1);
            waits.get(index).copied().unwrap_or_default()
        };
        HashStats {
            threads: self.pool.queue.limits.threads,
            memory_bytes: u64::from(self.pool.queue.limits.memory_kib) << 10,
            running: self.pool.queue.running(),
            waiting: self.pool.queue.waiting(),
            done: self.pool.done.load(Ordering::Relaxed),
            refused: self.pool.refused.load(Ordering::Relaxed),
            wait_p50: percentile(50),
            wait_p99: percentile(99),
            wait_max: percentile(100),
        }
    }

    async fn acquire(&self, lane: Lane, kib: u32, deadline: Option<Instant>) -> Result<Permit, HashError> {
        let max_wait = self.max_wait(lane, deadline);
        let mut place = self.pool.queue.join(lane, kib);
        match place.permit.try_recv() {
            Ok(permit) => return Ok(permit),
            Err(TryRecvError::Closed) => return Err(HashError::Overloaded),
            Err(TryRecvError::Empty) => {}
        }

        let max_wait = max_wait.ok_or(HashError::Overloaded)?;
        match timeout(max_wait, &mut place.permit).await {
            Ok(Ok(permit)) => Ok(permit),
            // The queue has dropped this hash for another, or the time is over.
            Ok(Err(_)) | Err(_) => Err(HashError::Overloaded),
        }
    }

    /// How long a hash may wait; `None` if it could not be completed before the deadline.
    fn max_wait(&self, lane: Lane, deadline: Option<Instant>) -> Option<Duration> {
        let Some(deadline) = deadline else {
            return Some(self.pool.max_wait);
        };
        // Expect 50 % more than the average, because a hash that ends after the deadline is wasted.
        let average = self.pool.average_nanos.load(Ordering::Relaxed);
        let duration = Duration::from_nanos(average.saturating_add(average / 2));
        let remaining = deadline
            .saturating_duration_since(Instant::now())
            .checked_sub(duration)?;
        if self.time_of(self.pool.queue.ahead_of(lane)) > remaining {
            return None;
        }
        Some(remaining.min(self.pool.max_wait))
    }

    async fn execute<T: Send + 'static>(
        &self,
        kib: u32,
        permit: Permit,
        deadline: Option<Instant>,
        hash: impl FnOnce(&mut Vec<Block>) -> Result<T, HashError> + Send + 'static,
    ) -> Result<T, HashError> {
        let pool = Arc::clone(&self.pool);
        let task = move || {
            // The permit ends before the caller gets the result, so that the caller finds the thread free.
            let _permit = permit;
            let started = Instant::now();
            if deadline.is_some_and(|deadline| started >= deadline) {
                return Err(HashError::Overloaded);
            }
            let result = hash(&mut pool.cache.take(kib).blocks);
            add_sample(&pool.average_nanos, nanos(started.elapsed()));
            pool.done.fetch_add(1, Ordering::Relaxed);
            result
        };
        // The task fails if the hash panics.
        tokio::task::spawn_blocking(task)
            .await
            .unwrap_or(Err(HashError::Stopped))
    }

    fn record_wait(&self, waited: Duration) {
        let mut waits = self.pool.waits.lock();
        if waits.len() == SAMPLES {
            waits.pop_front();
        }
        waits.push_back(waited);
    }
}

/// Updates a moving average. If two threads do this at once, one sample is lost.
fn add_sample(average: &AtomicU64, sample: u64) {
    let before = average.load(Ordering::Relaxed);
    average.store(before - before / 8 + sample / 8, Ordering::Relaxed);
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
