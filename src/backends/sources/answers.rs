//! Caches the answers of one rule source. Failures are never cached.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use moka::future::Cache;
use portcullis_model::auth::{CacheUsage, Credentials, SourceAnswer, SourcePurpose, SourceRule};
use tokio::time::Instant;

use crate::resilience::CacheSettings;
use crate::template::Placeholder;

/// An answer counts as one entry for each of these sizes that it begins.
const ENTRY_BYTES: usize = 2048;

/// The digest of all values that an answer depends on.
pub(super) type AnswerKey = Vec<u8>;

#[derive(Clone)]
pub(super) struct TimedAnswer {
    pub(super) answer: SourceAnswer,
    /// The lifetime counts from the start of the lookup.
    pub(super) asked_at: Instant,
}

pub(super) struct AnswerCache {
    /// `None` if the cache is turned off.
    entries: Option<Cache<AnswerKey, TimedAnswer>>,
    ttl: Duration,
    /// This number is a part of each key, so a lookup that has begun before a purge serves no later question.
    purges: AtomicU64,
    hits: AtomicU64,
    misses: AtomicU64,
}

impl AnswerCache {
    pub(super) fn new(settings: &CacheSettings) -> Self {
        let ttl = *settings.ttl;
        let build = || {
            Cache::builder()
                .max_capacity(settings.max_entries)
                .weigher(|_, timed: &TimedAnswer| weight(&timed.answer))
                .time_to_live(ttl)
                .build()
        };
        Self {
            entries: (settings.enable && !ttl.is_zero()).then(build),
            ttl,
            purges: AtomicU64::new(0),
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
        }
    }

    pub(super) const fn is_enabled(&self) -> bool {
        self.entries.is_some()
    }

    pub(super) fn key(&self, inputs: &[Placeholder], client: &Credentials) -> AnswerKey {
        let mut digest = Context::new(&SHA256);
        digest.update(&self.purges.load(Ordering::Acquire).to_be_bytes());
        for input in inputs {
            let value = input.value(client).unwrap_or_default();
            digest.update(&value.len().to_be_bytes());
            digest.update(&value);
        }
        digest.finish().as_ref().to_vec()
    }

    /// How much longer a broker may use this answer.
    pub(super) fn time_left(&self, timed: &TimedAnswer) -> Duration {
        self.ttl.saturating_sub(timed.asked_at.elapsed())
    }

    /// A broker that keeps an answer gets none that is about to end.
    pub(super) fn is_fresh_for(&self, purpose: SourcePurpose, timed: &TimedAnswer) -> bool {
        purpose == SourcePurpose::Decision || self.time_left(timed) > self.ttl / 2
    }

    pub(super) async fn get(&self, key: &AnswerKey) -> Option<TimedAnswer> {
        let found = self.entries.as_ref()?.get(key).await;
        let found = found.filter(|timed| !self.time_left(timed).is_zero());
        let counter = if found.is_some() { &self.hits } else { &self.misses };
        counter.fetch_add(1, Ordering::Relaxed);
        found
    }

    pub(super) async fn insert(&self, key: &AnswerKey, timed: &TimedAnswer) {
        if let Some(entries) = &self.entries {
            Box::pin(entries.insert(key.clone(), timed.clone())).await;
        }
    }

    pub(super) fn clear(&self) {
        self.purges.fetch_add(1, Ordering::Release);
        if let Some(entries) = &self.entries {
            entries.invalidate_all();
        }
    }

    pub(super) fn usage(&self) -> Option<CacheUsage> {
        Some(CacheUsage {
            entries: self.entries.as_ref()?.entry_count(),
            hits: self.hits.load(Ordering::Relaxed),
            misses: self.misses.load(Ordering::Relaxed),
        })
    }
}

fn weight(answer: &SourceAnswer) -> u32 {
    let SourceAnswer::Rules(rules) = answer else {
        return 1;
    };
    let bytes: usize = rules
        .iter()
        .map(|one| size_of::<SourceRule>() + one.rule.topic.len())
        .sum();
    u32::try_from(1 + bytes / ENTRY_BYTES).unwrap_or(u32::MAX)
}
