//! Caches results of lookups for a limited time. Errors are never cached.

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
use crate::template::Placeholder;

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
}

impl Default for CacheSettings {
    fn default() -> Self {
        Self {
            enable: false,
            ttl: BoundedDuration::default(),
            negative_ttl: BoundedDuration::default(),
            max_entries: 100_000,
        }
    }
}

impl Fields for CacheSettings {}

pub(crate) trait LookupOutput: Send + Sync + 'static {
    /// Whether the client cannot log in. Such outputs are cached for a shorter time.
    fn is_negative(&self) -> bool;
}

impl<T: LookupOutput> Expiry<Vec<u8>, Arc<T>> for CacheSettings {
    fn expire_after_create(&self, _key: &Vec<u8>, output: &Arc<T>, _now: Instant) -> Option<Duration> {
        let ttl = if output.is_negative() {
            *self.negative_ttl
        } else {
            *self.ttl
        };
        Some(with_jitter(ttl))
    }
}

/// The output of a lookup.
pub(crate) struct CachedResult<T> {
    pub(crate) output: Arc<T>,
    /// Whether the output comes from the cache, and may be outdated.
    pub(crate) is_cached: bool,
}

/// The cache of one authenticator.
pub(super) struct LookupCache<T> {
    cache: Cache<Vec<u8>, Arc<T>>,
    /// The output depends on these values of a client.
    inputs: Vec<Placeholder>,
    /// Passwords are part of the cache keys. With a random HMAC key, they cannot be guessed from a memory dump.
    hmac_key: Key,
    hits: AtomicU64,
    misses: AtomicU64,
}

impl<T: LookupOutput> LookupCache<T> {
    pub(super) fn new(settings: &CacheSettings, inputs: Vec<Placeholder>) -> Result<Self, ProviderError> {
        Ok(Self {
            cache: Cache::builder()
                .max_capacity(settings.max_entries)
                .expire_after(settings.clone())
                .build(),
            inputs,
            hmac_key: Key::generate(HMAC_SHA256, &SystemRandom::new())
                .map_err(|_| unavailable("the system has no random bytes for the cache"))?,
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
        })
    }

    /// Returns the cached result, or that of `lookup`. Equal lookups at the same time run once.
    pub(super) async fn get(
        &self,
        credentials: &Credentials,
        lookup: impl Future<Output = Result<T, ProviderError>>,
    ) -> Result<CachedResult<T>, ProviderError> {
        let entry = self.cache.entry(self.key(credentials));
        let entry = entry.or_try_insert_with(async { lookup.await.map(Arc::new) }).await;
        let is_cached = entry.as_ref().is_ok_and(|entry| !entry.is_fresh());
        let counter = if is_cached { &self.hits } else { &self.misses };
        counter.fetch_add(1, Ordering::Relaxed);
        match entry {
            Ok(entry) => Ok(CachedResult {
                output: entry.into_value(),
                is_cached,
            }),
            Err(error) => Err(ProviderError::clone(&error)),
        }
    }

    pub(super) async fn remove(&self, credentials: &Credentials) {
        self.cache.invalidate(&self.key(credentials)).await;
    }

    pub(super) fn clear(&self) {
        self.cache.invalidate_all();
    }

    pub(super) fn usage(&self) -> CacheUsage {
        CacheUsage {
            entries: self.cache.entry_count(),
            hits: self.hits.load(Ordering::Relaxed),
            misses: self.misses.load(Ordering::Relaxed),
        }
    }

    /// The HMAC of all inputs with their lengths. Missing and empty values differ.
    fn key(&self, credentials: &Credentials) -> Vec<u8> {
        let mut hmac = Context::with_key(&self.hmac_key);
        for input in &self.inputs {
            let value = input.value(credentials);
            let length = value.as_ref().map_or(u64::MAX, |value| value.len() as u64);
            hmac.update(&length.to_be_bytes());
            hmac.update(&value.unwrap_or_default());
        }
        hmac.sign().as_ref().to_vec()
    }
}

/// Adds or subtracts up to 10 %, so that nodes do not ask the backend at the same time.
pub(super) fn with_jitter(duration: Duration) -> Duration {
    let random = getrandom::u32().unwrap_or(u32::MAX / 2);
    duration.mul_f64(0.9 + 0.2 * f64::from(random) / f64::from(u32::MAX))
}
