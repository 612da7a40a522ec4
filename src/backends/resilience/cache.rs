//! Caches the answers of one backend, for logins or for rules. Errors are never cached.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use aws_lc_rs::hmac::{Context, HMAC_SHA256, Key};
use aws_lc_rs::rand::SystemRandom;
use moka::Expiry;
use moka::future::Cache;
use portcullis_model::auth::{CacheUsage, Credentials, ProviderError};
use portcullis_model::fields::{BoundedDuration, Fields};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backend::unavailable;
use crate::lookups::template::Placeholder;

/// How long results are cached, and how many.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct CacheSettings {
    /// # Enable the cache
    /// Repeated logins then need no lookup.
    pub(crate) enable: bool,
    /// # Time to live
    /// How long a result is used.
    pub(crate) ttl: BoundedDuration<0, 86_400_000, 60_000>,
    /// # Negative time to live
    /// How long a result is used if the backend does not let the client in.
    negative_ttl: BoundedDuration<0, 86_400_000, 5_000>,
    /// # Entries
    /// Results that each node keeps at most.
    #[schemars(range(min = 1, max = 10_000_000))]
    pub(crate) max_entries: u64,
    /// How long an answer stays after its end. A rule source sets this from its own `max_stale`.
    #[serde(skip)]
    pub(crate) max_stale: Duration,
}

impl Default for CacheSettings {
    fn default() -> Self {
        Self {
            enable: false,
            ttl: BoundedDuration::default(),
            negative_ttl: BoundedDuration::default(),
            max_entries: 100_000,
            max_stale: Duration::ZERO,
        }
    }
}

impl Fields for CacheSettings {}

pub(crate) trait LookupOutput: Send + Sync + 'static {
    /// Whether the client cannot log in. Such outputs are cached for a shorter time.
    fn is_negative(&self) -> bool;

    /// The number of entries that the output counts as.
    fn weight(&self) -> u32 {
        1
    }
}

/// The HMAC of all values that an answer depends on.
pub(crate) type AnswerKey = Vec<u8>;

/// The output of a lookup, and the end of its lifetime.
pub(crate) struct TimedAnswer<T> {
    pub(crate) output: Arc<T>,
    ends_at: Instant,
}

impl<T> Clone for TimedAnswer<T> {
    fn clone(&self) -> Self {
        Self {
            output: Arc::clone(&self.output),
            ends_at: self.ends_at,
        }
    }
}

impl<T> TimedAnswer<T> {
    pub(crate) fn time_left(&self) -> Duration {
        self.ends_at.saturating_duration_since(Instant::now())
    }

    /// The same output with a new end.
    pub(crate) fn lasting(self, time: Duration) -> Self {
        Self {
            ends_at: Instant::now() + time,
            ..self
        }
    }
}

struct AtItsEnd {
    max_stale: Duration,
}

impl AtItsEnd {
    fn time_to_keep<T>(&self, answer: &TimedAnswer<T>) -> Duration {
        (answer.ends_at + self.max_stale).saturating_duration_since(Instant::now())
    }
}

impl<T> Expiry<AnswerKey, TimedAnswer<T>> for AtItsEnd {
    fn expire_after_create(&self, _: &AnswerKey, answer: &TimedAnswer<T>, _: Instant) -> Option<Duration> {
        Some(self.time_to_keep(answer))
    }

    fn expire_after_update(
        &self,
        _: &AnswerKey,
        answer: &TimedAnswer<T>,
        _: Instant,
        _: Option<Duration>,
    ) -> Option<Duration> {
        Some(self.time_to_keep(answer))
    }
}

/// The output of a lookup for a login.
pub(crate) struct CachedResult<T> {
    pub(crate) output: Arc<T>,
    /// Whether the output comes from the cache, and may be outdated.
    pub(crate) is_cached: bool,
}

/// The cache of one authenticator or rule source.
pub(crate) struct AnswerCache<T> {
    /// `None` if the cache is turned off.
    entries: Option<Cache<AnswerKey, TimedAnswer<T>>>,
    ttl: Duration,
    negative_ttl: Duration,
    /// The output depends on these values of a client.
    inputs: Vec<Placeholder>,
    /// Passwords are part of the keys. With a random HMAC key, they cannot be guessed from a memory dump.
    hmac_key: Key,
    /// This number is a part of each key, so a lookup that has begun before a purge serves no later question.
    purges: AtomicU64,
    hits: AtomicU64,
    misses: AtomicU64,
}

impl<T: LookupOutput> AnswerCache<T> {
    pub(super) fn new(
        settings: &CacheSettings,
        longest_use: Duration,
        inputs: Vec<Placeholder>,
    ) -> Result<Self, ProviderError> {
        let build = || {
            Cache::builder()
                .max_capacity(settings.max_entries)
                .weigher(|_, answer: &TimedAnswer<T>| answer.output.weight())
                .expire_after(AtItsEnd {
                    max_stale: settings.max_stale,
                })
                .build()
        };
        Ok(Self {
            entries: settings.enable.then(build),
            ttl: longest_use.min(*settings.ttl),
            negative_ttl: *settings.negative_ttl,
            inputs,
            hmac_key: Key::generate(HMAC_SHA256, &SystemRandom::new())
                .map_err(|_| unavailable("the system has no random bytes for the cache"))?,
            purges: AtomicU64::new(0),
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
        })
    }

    pub(super) const fn is_enabled(&self) -> bool {
        self.entries.is_some()
    }

    /// How long an answer is kept that is not negative. `None` if it is not kept.
    pub(crate) fn ttl(&self) -> Option<Duration> {
        (self.is_enabled() && !self.ttl.is_zero()).then_some(self.ttl)
    }

    /// Missing and empty values differ.
    pub(crate) fn key(&self, credentials: &Credentials) -> AnswerKey {
        self.hash_inputs(credentials).sign().as_ref().to_vec()
    }

    /// A key that also depends on the password, whether the lookup uses it or not.
    pub(super) fn key_with_password(&self, credentials: &Credentials) -> AnswerKey {
        let mut hmac = self.hash_inputs(credentials);
        hmac.update(&Placeholder::Password.value(credentials).unwrap_or_default());
        hmac.sign().as_ref().to_vec()
    }

    fn hash_inputs(&self, credentials: &Credentials) -> Context {
        let mut hmac = Context::with_key(&self.hmac_key);
        hmac.update(&self.purge_count().to_be_bytes());
        for input in &self.inputs {
            let value = input.value(credentials);
            let length = value.as_ref().map_or(u64::MAX, |value| value.len() as u64);
            hmac.update(&length.to_be_bytes());
            hmac.update(&value.unwrap_or_default());
        }
        hmac
    }

    /// With `max_stale`, the answer can have no time left.
    pub(crate) async fn get(&self, key: &AnswerKey) -> Option<TimedAnswer<T>> {
        let found = self.entries.as_ref()?.get(key).await;
        self.count(found.as_ref().is_some_and(|answer| !answer.time_left().is_zero()));
        found
    }

    /// The lifetime counts from the start of the lookup, because a broker keeps the answer for the rest of it.
    pub(crate) async fn insert(&self, key: &AnswerKey, output: T, asked_at: Instant) -> TimedAnswer<T> {
        let answer = TimedAnswer {
            ends_at: asked_at + self.lifetime_of(&output),
            output: Arc::new(output),
        };
        if let Some(entries) = &self.entries {
            Box::pin(entries.insert(key.clone(), answer.clone())).await;
        }
        answer
    }

    /// Returns the cached result, or that of `lookup`. While the cache is on, equal lookups at the same time run once.
    pub(super) async fn get_or_look_up(
        &self,
        credentials: &Credentials,
        lookup: impl Future<Output = Result<T, ProviderError>>,
    ) -> Result<CachedResult<T>, ProviderError> {
        let Some(entries) = &self.entries else {
            return Ok(CachedResult {
                output: Arc::new(lookup.await?),
                is_cached: false,
            });
        };
        let timed_lookup = async {
            let output = lookup.await?;
            Ok::<_, ProviderError>(TimedAnswer {
                ends_at: Instant::now() + with_jitter(self.lifetime_of(&output)),
                output: Arc::new(output),
            })
        };
        let entry = Box::pin(entries.entry(self.key(credentials)).or_try_insert_with(timed_lookup)).await;
        let is_cached = entry.as_ref().is_ok_and(|entry| !entry.is_fresh());
        self.count(is_cached);
        match entry {
            Ok(entry) => Ok(CachedResult {
                output: entry.into_value().output,
                is_cached,
            }),
            Err(error) => Err(ProviderError::clone(&error)),
        }
    }

    pub(super) async fn remove(&self, credentials: &Credentials) {
        if let Some(entries) = &self.entries {
            entries.invalidate(&self.key(credentials)).await;
        }
    }

    pub(super) fn purge(&self) {
        self.purges.fetch_add(1, Ordering::Release);
        if let Some(entries) = &self.entries {
            entries.invalidate_all();
        }
    }

    pub(super) fn purge_count(&self) -> u64 {
        self.purges.load(Ordering::Acquire)
    }

    pub(super) fn usage(&self) -> Option<CacheUsage> {
        Some(CacheUsage {
            entries: self.entries.as_ref()?.entry_count(),
            hits: self.hits.load(Ordering::Relaxed),
            misses: self.misses.load(Ordering::Relaxed),
        })
    }

    fn lifetime_of(&self, output: &T) -> Duration {
        if output.is_negative() {
            self.negative_ttl
        } else {
            self.ttl
        }
    }

    fn count(&self, is_hit: bool) {
        let counter = if is_hit { &self.hits } else { &self.misses };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}

/// Adds or subtracts up to 10 %, so that nodes do not ask the backend at the same time.
pub(super) fn with_jitter(duration: Duration) -> Duration {
    let random = getrandom::u32().unwrap_or(u32::MAX / 2);
    duration.mul_f64(0.9 + 0.2 * f64::from(random) / f64::from(u32::MAX))
}
