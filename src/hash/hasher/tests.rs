//! Tests the pool, mostly with hashes that run until the test releases them.

use std::future::Future;
use std::pin::pin;
use std::sync::mpsc;
use std::time::Duration;

use serde_json::json;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::{
    Algorithm, Block, HashError, HashStats, Hasher, Lane, Ordering, PasswordCheck, Settings, StoredHash, nanos,
};

/// A hasher with one MiB of memory.
fn pool(threads: usize, queue: usize, queue_timeout_ms: u64) -> Hasher {
    Hasher::new(&Settings {
        threads,
        memory_mib: 1,
        queue,
        queue_timeout_ms,
        ..Settings::default()
    })
}

/// Runs a hash that needs no memory from the cache.
async fn run<T: Send + 'static>(
    pool: &Hasher,
    kib: u32,
    hash: impl FnOnce() -> Result<T, HashError> + Send + 'static,
) -> Result<T, HashError> {
    let finished = pool.run(Lane::Known, kib, None, |_: &mut Vec<Block>| hash()).await?;
    Ok(finished.output)
}

async fn run_until(
    pool: &Hasher,
    deadline: Instant,
    hash: impl FnOnce() -> Result<(), HashError> + Send + 'static,
) -> Result<(), HashError> {
    pool.run(Lane::Known, 0, Some(deadline), |_| hash()).await.map(drop)
}

/// A hash that runs until the test releases it.
struct RunningHash {
    release: mpsc::Sender<()>,
    done: JoinHandle<Result<(), HashError>>,
}

impl RunningHash {
    async fn end(self) {
        drop(self.release);
        self.done.await.unwrap().unwrap();
    }
}

async fn hold(pool: &Hasher, kib: u32) -> RunningHash {
    let (running, begun) = queue_up(pool, kib);
    begun.await.unwrap();
    running
}

/// Adds a hash to the queue, and returns a receiver that reports its start.
fn queue_up(pool: &Hasher, kib: u32) -> (RunningHash, oneshot::Receiver<()>) {
    let (release, released) = mpsc::channel::<()>();
    let (begin, begun) = oneshot::channel();
    let pool = pool.clone();
    let done = tokio::spawn(async move {
        let work = move || {
            let _ = begin.send(());
            let _ = released.recv();
            Ok(())
        };
        run(&pool, kib, work).await
    });
    (RunningHash { release, done }, begun)
}

async fn until(what: impl Fn() -> bool) {
    let waited = tokio::time::timeout(Duration::from_secs(10), async {
        while !what() {
            tokio::task::yield_now().await;
        }
    });
    waited.await.expect("it never happens");
}

async fn waiting(pool: &Hasher, count: usize) {
    until(|| pool.stats().waiting == count).await;
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(10), pin!(future))
        .await
        .expect("it never happens")
}

#[tokio::test]
async fn a_full_queue_refuses_hashes() {
    let pool = pool(1, 1, 60_000);
    let running = hold(&pool, 0).await;
    let (queued, _) = queue_up(&pool, 0);
    waiting(&pool, 1).await;
    assert_eq!(soon(run(&pool, 0, || Ok(()))).await, Err(HashError::Overloaded));
    assert_eq!((pool.stats().waiting, pool.stats().refused), (1, 1));
    running.end().await;
    queued.end().await;
}

#[tokio::test]
async fn a_hash_is_refused_after_the_maximum_wait() {
    let pool = pool(1, 8, 10);
    let running = hold(&pool, 0).await;
    assert_eq!(soon(run(&pool, 0, || Ok(()))).await, Err(HashError::Overloaded));
    let HashStats { refused, wait_max, .. } = pool.stats();
    assert_eq!(refused, 1);
    assert!(wait_max >= Duration::from_millis(10));
    running.end().await;
}

#[tokio::test]
async fn hashes_that_would_miss_their_deadline_are_refused() {
    let pool = pool(1, 8, 600_000);
    let running = hold(&pool, 0).await;
    // As if each job took 20 seconds: three of them take a minute.
    let job = nanos(Duration::from_secs(20));
    pool.pool.average_nanos.store(job, Ordering::Relaxed);
    assert_eq!(pool.capacity(Duration::from_secs(60)), 3);
    let deadline = Instant::now() + Duration::from_secs(60);
    let mut queued = Vec::new();
    for count in 1..=2 {
        let pool = pool.clone();
        let job = async move { run_until(&pool, deadline, || Ok(())).await };
        queued.push((count, tokio::spawn(job)));
    }
    waiting(&pool, 2).await;
    let refused = soon(run_until(&pool, deadline, || Ok(()))).await;
    assert_eq!(refused, Err(HashError::Overloaded));
    running.end().await;
    for (count, job) in queued {
        assert_eq!(soon(job).await.unwrap(), Ok(()), "job {count}");
    }
    assert_eq!(pool.stats().refused, 1);
}

#[tokio::test]
async fn a_hash_does_not_start_after_its_deadline() {
    let pool = pool(1, 8, 60_000);
    let (begin, begun) = mpsc::channel();
    let late = run_until(&pool, Instant::now(), move || {
        begin.send(()).unwrap();
        Ok(())
    });
    assert_eq!(late.await, Err(HashError::Overloaded));
    assert!(begun.recv().is_err());
    until(|| pool.stats().running == 0).await;
    assert_eq!((pool.stats().done, pool.stats().refused), (0, 1));
}

#[tokio::test]
async fn a_hash_that_misses_its_deadline_keeps_its_thread() {
    let pool = pool(1, 8, 60_000);
    let (release, released) = mpsc::channel::<()>();
    let (begin, begun) = mpsc::channel();
    let work = move || {
        begin.send(()).unwrap();
        let _ = released.recv();
        Ok(())
    };
    let mut job = pin!(run_until(&pool, Instant::now() + Duration::from_secs(3600), work));
    assert!(futures_util::poll!(&mut job).is_pending());
    begun.recv().unwrap();
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(3601)).await;
    assert_eq!(job.await, Err(HashError::TimedOut));
    assert_eq!(pool.stats().running, 1);
    drop(release);
}

#[tokio::test]
async fn a_cancelled_hash_leaves_the_queue() {
    let pool = pool(1, 8, 60_000);
    let running = hold(&pool, 0).await;
    let (queued, _) = queue_up(&pool, 0);
    waiting(&pool, 1).await;
    queued.done.abort();
    waiting(&pool, 0).await;
    running.end().await;
    assert_eq!(soon(run(&pool, 0, || Ok(7))).await, Ok(7));
}

#[tokio::test]
async fn concurrent_hashes_respect_the_memory_limit() {
    let pool = pool(4, 8, 60_000);
    let one = hold(&pool, 400).await;
    let two = hold(&pool, 600).await;
    let (third, mut begun) = queue_up(&pool, 25);
    waiting(&pool, 1).await;
    assert!(begun.try_recv().is_err());
    // Threads are free for hashes that need no memory.
    assert_eq!(soon(run(&pool, 0, || Ok(7))).await, Ok(7));
    one.end().await;
    soon(begun).await.unwrap();
    third.end().await;
    two.end().await;
    until(|| pool.stats().running == 0).await;
}

#[tokio::test]
async fn small_hashes_do_not_overtake_a_large_one() {
    let pool = pool(4, 8, 60_000);
    let one = hold(&pool, 500).await;
    let two = hold(&pool, 500).await;
    let (large, mut large_begun) = queue_up(&pool, 1000);
    waiting(&pool, 1).await;
    let (small, mut small_begun) = queue_up(&pool, 100);
    waiting(&pool, 2).await;
    // Enough for the small one, but it came later.
    one.end().await;
    assert_eq!(pool.stats().waiting, 2);
    assert!(large_begun.try_recv().is_err() && small_begun.try_recv().is_err());
    two.end().await;
    soon(large_begun).await.unwrap();
    assert!(small_begun.try_recv().is_err());
    large.end().await;
    soon(small_begun).await.unwrap();
    small.end().await;
}

#[tokio::test]
async fn a_hash_larger_than_the_memory_limit_is_refused() {
    let pool = pool(1, 8, 60_000);
    let refused = HashError::TooLarge {
        kib: 1025,
        limit_kib: 1024,
    };
    assert_eq!(run(&pool, 1025, || Ok(())).await, Err(refused));
    assert_eq!(run(&pool, 1024, || Ok(7)).await, Ok(7));
}

#[tokio::test]
async fn a_run_of_wrong_passwords_counts_as_a_flood_until_right_ones_follow() {
    let pool = pool(1, 8, 60_000);
    let stored = StoredHash::parse(&pool.hash(&argon2id(8), b"right").await.unwrap()).unwrap();
    for (password, is_flooded) in [(b"wrong", true), (b"right", false)] {
        for _ in 0..8 {
            pool.verify(&stored, password).await.unwrap();
        }
        assert_eq!(pool.is_flooded(), is_flooded);
    }
}

#[tokio::test]
async fn the_expected_wait_grows_with_the_queue() {
    let pool = pool(1, 8, 60_000);
    let running = hold(&pool, 0).await;
    assert_eq!(pool.expected_wait(), Duration::ZERO);
    let (one, _) = queue_up(&pool, 0);
    let (two, _) = queue_up(&pool, 0);
    waiting(&pool, 2).await;
    assert_eq!(pool.expected_wait(), super::INITIAL_DURATION * 2);
    running.end().await;
    one.end().await;
    two.end().await;
    assert_eq!(pool.expected_wait(), Duration::ZERO);
}

#[tokio::test]
async fn a_hash_that_panics_releases_its_permits() {
    let pool = pool(1, 8, 60_000);
    let panicking = run::<()>(&pool, 1024, || panic!("in a test"));
    assert_eq!(soon(panicking).await, Err(HashError::Stopped));
    assert_eq!(soon(run(&pool, 1024, || Ok(7))).await, Ok(7));
}

#[tokio::test]
async fn statistics_count_running_and_waiting_hashes() {
    let pool = pool(2, 8, 60_000);
    assert_eq!(
        pool.stats(),
        HashStats {
            threads: 2,
            memory_bytes: 1 << 20,
            ..HashStats::default()
        }
    );
    let one = hold(&pool, 0).await;
    let two = hold(&pool, 0).await;
    let (three, begun) = queue_up(&pool, 0);
    waiting(&pool, 1).await;
    let stats = pool.stats();
    assert_eq!((stats.running, stats.waiting, stats.refused), (2, 1, 0));
    one.end().await;
    soon(begun).await.unwrap();
    let stats = pool.stats();
    assert!(stats.wait_max > Duration::ZERO && stats.wait_p50 <= stats.wait_p99);
    two.end().await;
    three.end().await;
    assert_eq!(pool.stats().done, 3);
}

fn argon2id(memory_kib: u32) -> Algorithm {
    Algorithm::parse(&json!({"name": "argon2id", "memory_kib": memory_kib, "iterations": 1})).unwrap()
}

#[tokio::test]
async fn passwords_are_verified_by_their_stored_hash() {
    let hasher = pool(1, 8, 60_000);
    for algorithm in [argon2id(8), Algorithm::parse(&json!("sha256")).unwrap()] {
        let record = hasher.hash(&algorithm, b"hunter2").await.unwrap();
        let record = StoredHash::parse(&record).unwrap();
        let is_correct = async |record: &StoredHash, password: &[u8]| {
            let verified = hasher.verify(record, password).await;
            verified.unwrap().is_correct
        };
        assert!(is_correct(&record, b"hunter2").await);
        assert!(!is_correct(&record, b"hunter3").await);
        assert!(!is_correct(&algorithm.dummy(), b"hunter2").await);
    }
    assert!(matches!(StoredHash::parse("rubbish"), Err(HashError::Unusable(_))));
}

#[tokio::test]
async fn cheap_hashes_do_not_wait_for_the_pool() {
    let pool = pool(1, 0, 60_000);
    let running = hold(&pool, 0).await;
    let sha512 = Algorithm::parse(&json!("sha512")).unwrap();
    let stored = StoredHash::parse(&pool.hash(&sha512, b"x").await.unwrap()).unwrap();
    let at_once = PasswordCheck {
        is_correct: true,
        waited: Duration::ZERO,
    };
    assert_eq!(pool.verify(&stored, b"x").await, Ok(at_once));

    assert_eq!(pool.hash(&argon2id(8), b"x").await, Err(HashError::Overloaded));

    running.end().await;
}

#[tokio::test]
async fn an_algorithm_that_needs_too_much_memory_is_refused() {
    let hasher = pool(1, 8, 60_000);
    assert_eq!(hasher.check(&argon2id(1024)), Ok(()));
    let refused = hasher.check(&argon2id(4096)).unwrap_err();
    assert_eq!(
        refused.to_string(),
        "a hash of this kind takes 4096 KiB of memory, and `hash.memory_mib` leaves 1024 KiB to all of them together"
    );
    assert_eq!(hasher.hash(&argon2id(4096), b"x").await, Err(refused.clone()));
    let stored = argon2id(4096).dummy();
    assert_eq!(hasher.verify(&stored, b"x").await, Err(refused));
}

#[tokio::test]
async fn new_passwords_that_are_too_long_are_refused() {
    let hasher = pool(1, 8, 60_000);
    let result = hasher.hash(&argon2id(8), &[b'x'; 1025]).await;
    assert_eq!(result, Err(HashError::TooLong { limit: 1024 }));
    let bcrypt = Algorithm::parse(&json!({"name": "bcrypt", "salt_rounds": 4})).unwrap();
    let result = hasher.hash_in(Lane::Background, &bcrypt, &[b'x'; 73]).await;
    assert_eq!(result, Err(HashError::TooLong { limit: 72 }));
}
