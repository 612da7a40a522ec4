//! Remembers which password matches which stored hash, so that a client's next login needs no slow hash.
//!
//! Entries never become wrong: a new password has a new stored hash, and each login reads everything else from the current record.

use std::sync::Arc;
use std::time::Duration;

use hmac::{Hmac, KeyInit as _, Mac as _};
use portcullis_hash::HashError;
use portcullis_model::auth::{CacheEntry, CacheTag, Clock, ClusterKey, KeyRing, SharedCache, SharedKeys};
use sha2::Sha256;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout_at};

/// How long a wrong password is remembered.
const RECENT_TTL: Duration = Duration::from_secs(60);
/// The lifetime of an entry is at most this much longer than the setting says.
const MAX_SPREAD: f64 = 1.1;
const MAX_RECENT: usize = 100_000;

/// The user for whom a password is checked.
#[derive(Clone, Copy)]
pub(crate) struct CheckedUser<'a> {
    pub(crate) authenticator: &'a [u8],
    pub(crate) name: &'a [u8],
}

/// A check whose hash is not computed yet. Equal checks wait until it is completed or dropped.
pub(crate) struct PendingCheck {
    cache: Arc<CredentialCache>,
    tag: CacheTag,
    result: OwnedMutexGuard<Option<bool>>,
}

impl PendingCheck {
    /// Records the result of the hash. The caller does so even after the login has timed out, so that the retry needs no hash.
    pub(crate) fn complete(mut self, is_correct: bool) {
        *self.result = Some(is_correct);
        if is_correct {
            self.cache.add_verified(self.tag);
        }
    }
}

/// The results of slow password checks.
pub struct CredentialCache {
    /// The passwords that have matched their stored hash.
    pub verified: SharedCache<()>,
    /// Whether this node exchanges `verified` with the others.
    pub is_shared: bool,
    /// Those of `verified` that built-in users have sent to this node. `None` unless the operator wants them saved.
    pub saved: Option<SharedCache<()>>,
    /// Checks of this node that have just ended, or are in progress and hold their lock.
    recent: SharedCache<Arc<Mutex<Option<bool>>>>,
    ttl: Duration,
    keys: Arc<dyn KeyRing>,
    clock: Arc<dyn Clock>,
}

impl CredentialCache {
    pub fn new(settings: &portcullis_hash::Settings, keys: Arc<dyn KeyRing>, clock: Arc<dyn Clock>) -> Self {
        Self {
            verified: SharedCache::new(settings.cache_entries, |()| 0),
            is_shared: settings.cache_shared && settings.cache_ttl_s > 0,
            saved: (settings.cache_saved && settings.cache_ttl_s > 0)
                .then(|| SharedCache::new(settings.cache_entries, |()| 0)),
            recent: SharedCache::new(settings.cache_entries.min(MAX_RECENT), |_| 0),
            ttl: Duration::from_secs(settings.cache_ttl_s),
            keys,
            clock,
        }
    }

    /// Returns `None` if the cache is turned off, or if this node has no keys yet.
    fn keys_if_enabled(&self) -> Option<Arc<SharedKeys>> {
        if self.ttl.is_zero() {
            return None;
        }
        self.keys.shared_keys()
    }

    /// Whether the password is known to match the stored hash.
    pub(crate) fn is_verified(&self, stored: &str, password: &[u8]) -> bool {
        let keys = self.keys_if_enabled();
        let tag = keys.and_then(|keys| tag(&keys.cache, &[stored.as_bytes(), password]));
        tag.is_some_and(|tag| self.verified.get(&tag, self.clock.now()).is_some())
    }

    fn add_verified(&self, tag: CacheTag) {
        // The lifetime varies from 90 to 110 %, so that the entries of a fleet do not expire together.
        let [random, ..] = tag;
        let ttl = self.ttl.mul_f64(0.9 + 0.2 * f64::from(random) / 255.0);
        let now = self.clock.now();
        self.verified.insert(tag, (), now.plus(ttl), now);
    }

    /// Adds a hash that this node has just computed from the password of a built-in user.
    pub fn add_new_hash(&self, stored: &str, password: &[u8]) {
        let keys = self.keys_if_enabled();
        if let Some(tag) = keys.and_then(|keys| tag(&keys.cache, &[stored.as_bytes(), password])) {
            self.add_verified(tag);
            self.save(stored, password);
        }
    }

    /// Marks the verified password of a built-in user for saving. It keeps its expiry, also if another node has verified it.
    pub(crate) fn save(&self, stored: &str, password: &[u8]) {
        let Some(saved) = &self.saved else { return };
        let keys = self.keys_if_enabled();
        let Some(tag) = keys.and_then(|keys| tag(&keys.cache, &[stored.as_bytes(), password])) else {
            return;
        };
        let now = self.clock.now();
        if saved.get(&tag, now).is_none()
            && let Some(end) = self.verified.end_of(&tag, now)
        {
            saved.insert(tag, (), end, now);
        }
    }

    /// Adds an entry from the file. The operator can have shortened the lifetime since.
    pub fn restore(&self, entry: &CacheEntry<()>) {
        let Some(saved) = &self.saved else { return };
        let now = self.clock.now();
        let end = entry.expires_at().min(now.plus(self.ttl.mul_f64(MAX_SPREAD)));
        if now < end {
            saved.get_or_insert(entry.tag(), (), end, now);
            self.verified.get_or_insert(entry.tag(), (), end, now);
        }
    }

    /// Returns whether the password matches the stored hash. Runs `hash` only if that is not known.
    ///
    /// Wrong passwords are remembered for each `user`. Unknown users share a dummy hash, so they would otherwise be denied faster than others.
    pub(crate) async fn check<F: Future<Output = Result<bool, HashError>>>(
        self: &Arc<Self>,
        user: CheckedUser<'_>,
        stored: &str,
        password: &[u8],
        deadline: Option<Instant>,
        hash: impl FnOnce(Option<PendingCheck>) -> F,
    ) -> Result<bool, HashError> {
        let keys = self.keys_if_enabled();
        let tag_of = |parts: &[&[u8]]| tag(&keys.as_ref()?.cache, parts);
        let Some(tag) = tag_of(&[stored.as_bytes(), password]) else {
            return hash(None).await;
        };
        let now = self.clock.now();
        if self.verified.get(&tag, now).is_some() {
            return Ok(true);
        }

        let attempt = tag_of(&[&tag, user.authenticator, user.name]).unwrap_or(tag);
        let result = self
            .recent
            .get_or_insert(attempt, Arc::default(), now.plus(RECENT_TTL.min(self.ttl)), now);
        // If a login ends before its hash has started, the next one that waits runs its own hash.
        let result = match deadline {
            Some(deadline) => timeout_at(deadline, result.lock_owned())
                .await
                .map_err(|_| HashError::TimedOut)?,
            None => result.lock_owned().await,
        };
        if let Some(is_correct) = *result {
            return Ok(is_correct);
        }
        let cache = Arc::clone(self);
        hash(Some(PendingCheck { cache, tag, result })).await
    }
}

fn tag(key: &ClusterKey, parts: &[&[u8]]) -> Option<CacheTag> {
    let mut mac = Hmac::<Sha256>::new_from_slice(key.expose()).ok()?;
    for part in parts {
        mac.update(&(part.len() as u64).to_le_bytes());
        mac.update(part);
    }
    mac.finalize().into_bytes().first_chunk().copied()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::{join, join_all};
    use portcullis_model::auth::TestClock;

    use super::*;

    const ANN: CheckedUser<'static> = CheckedUser {
        authenticator: b"built-in",
        name: b"ann",
    };

    struct FixedKeys;

    impl KeyRing for FixedKeys {
        fn shared_keys(&self) -> Option<Arc<SharedKeys>> {
            Some(Arc::new(SharedKeys {
                sealing: Vec::new(),
                decoy: ClusterKey::new([1; 32]),
                cache: ClusterKey::new([2; 32]),
            }))
        }
    }

    /// A cache in front of a hash function that returns its input.
    struct CountingCache {
        cache: Arc<CredentialCache>,
        clock: Arc<TestClock>,
        hashes: Cell<usize>,
    }

    impl CountingCache {
        fn new(cache_ttl_s: u64) -> Self {
            let settings = portcullis_hash::Settings {
                cache_ttl_s,
                ..Default::default()
            };
            let clock = Arc::new(TestClock::default());
            Self {
                cache: Arc::new(CredentialCache::new(&settings, Arc::new(FixedKeys), clock.clone())),
                clock,
                hashes: Cell::new(0),
            }
        }

        async fn check(&self, stored: &str, password: &str) {
            let hash = |pending: Option<PendingCheck>| async move {
                tokio::task::yield_now().await;
                self.hashes.set(self.hashes.get() + 1);
                if let Some(pending) = pending {
                    pending.complete(stored == password);
                }
                Ok(stored == password)
            };
            assert_eq!(
                self.cache.check(ANN, stored, password.as_bytes(), None, hash).await,
                Ok(stored == password)
            );
        }
    }

    #[tokio::test]
    async fn results_expire_and_a_hit_does_not_extend_them() {
        for (ttl, password, steps) in [
            (1000, "right", [(0, 1), (899, 1), (202, 2)]),
            (1000, "wrong", [(0, 1), (59, 1), (2, 2)]),
            (0, "right", [(0, 1), (0, 2), (0, 3)]),
        ] {
            let cache = CountingCache::new(ttl);
            for (seconds, hashes) in steps {
                cache.clock.advance(Duration::from_secs(seconds));
                cache.check("right", password).await;
                assert_eq!(cache.hashes.get(), hashes, "{ttl} {password} {seconds}");
            }
        }
    }

    #[tokio::test]
    async fn only_a_marked_password_is_saved_and_it_returns_with_its_expiry_or_a_shorter_one() {
        let saving = |ttl| {
            let mut counting = CountingCache::new(ttl);
            Arc::get_mut(&mut counting.cache).unwrap().saved = Some(SharedCache::new(9, |()| 0));
            counting
        };
        let before = saving(1000);
        before.check("built-in", "built-in").await;
        before.check("of a backend", "of a backend").await;
        before.cache.save("built-in", b"built-in");
        before.cache.save("unverified", b"unverified");
        let saved = before.cache.saved.as_ref().unwrap().page(0, true).into_entries();
        assert_eq!(saved.len(), 1);

        for (ttl, seconds, is_known) in [(1000, 899, true), (5000, 1101, false), (100, 111, false)] {
            let after = saving(ttl);
            after.cache.restore(&saved[0].entry);
            after.clock.advance(Duration::from_secs(seconds));
            assert_eq!(after.cache.is_verified("built-in", b"built-in"), is_known, "{ttl}");
        }
    }

    #[tokio::test]
    async fn concurrent_logins_share_a_hash_only_if_stored_hash_and_password_are_equal() {
        let cache = CountingCache::new(1000);
        let texts = ["", "a", "aa", "aaa"];
        join_all((0..10_000).map(|at| cache.check(texts[at % 4], texts[at / 4 % 4]))).await;
        assert_eq!(cache.hashes.get(), 16);
    }

    #[tokio::test]
    async fn the_error_of_one_login_does_not_reach_those_waiting_for_its_hash() {
        let cache = CountingCache::new(1000);
        let refused = |pending: Option<PendingCheck>| async move {
            tokio::task::yield_now().await;
            drop(pending);
            Err(HashError::Overloaded)
        };
        let (first, ()) = join(cache.cache.check(ANN, "a", b"a", None, refused), cache.check("a", "a")).await;
        assert!(first.is_err());
    }

    #[tokio::test]
    async fn a_retry_waits_for_the_hash_of_a_login_that_has_timed_out() {
        let cache = CountingCache::new(1000);
        let running = Cell::new(None::<PendingCheck>);
        let slow = |pending: Option<PendingCheck>| {
            running.set(pending);
            std::future::ready(Err(HashError::TimedOut))
        };
        assert!(cache.cache.check(ANN, "a", b"a", None, slow).await.is_err());
        let ends = async {
            tokio::task::yield_now().await;
            running.take().unwrap().complete(true);
        };
        join(cache.check("a", "a"), ends).await;
        assert_eq!((cache.hashes.get(), cache.cache.verified.count()), (0, 1));
    }
}
