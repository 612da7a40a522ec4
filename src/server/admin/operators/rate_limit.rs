//! Limits how often passwords can be tried on this node.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use sha2::{Digest as _, Sha256};

use crate::auth::Instant;

const WINDOW: Duration = Duration::from_secs(60);
/// Keys with attempts in the last minute. Most attempts cost a slow hash, so a node hardly reaches this. If it does, new keys must wait,
/// because forgetting attempts would lift the limit of others.
const MAX_KEYS: usize = 20_000;
const WAIT_IF_FULL: Duration = Duration::from_secs(5);

/// What attempts are counted by.
#[derive(Clone, Copy)]
pub(crate) enum LimitKey<'a> {
    /// The name of an account, whether it exists or not.
    Account(&'a str),
    /// An IP address. IPv6 addresses with the same /64 prefix count as one.
    Address(&'a str),
    /// A session. Failed sign-ins of others do not count, so they cannot lock out the owner of the account.
    Session(&'a str),
}

/// A hash, so that the memory does not depend on the length of a name.
type KeyHash = [u8; 32];

/// Admits a number of attempts a minute for each key.
pub(crate) struct RateLimit {
    per_minute: usize,
    attempts: Mutex<HashMap<KeyHash, Vec<Instant>>>,
}

/// An attempt that was admitted and counted.
pub(crate) struct Attempt {
    keys: Vec<KeyHash>,
    at: Instant,
}

impl RateLimit {
    pub(crate) fn new(per_minute: usize) -> Self {
        Self {
            per_minute,
            attempts: Mutex::default(),
        }
    }

    /// Counts an attempt, or returns how long to wait. It counts before its result is known, so that concurrent attempts are limited too.
    pub(crate) fn begin(&self, keys: &[LimitKey<'_>], now: Instant) -> Result<Attempt, Duration> {
        let keys: Vec<KeyHash> = keys.iter().map(hash).collect();
        let mut attempts = self.lock();
        let waits = keys.iter().filter_map(|key| self.wait(attempts.get(key)?, now));
        if let Some(wait) = waits.max() {
            return Err(wait);
        }
        if attempts.len() + keys.len() > MAX_KEYS {
            attempts.retain(|_, times| times.iter().any(|at| is_recent(*at, now)));
            if attempts.len() + keys.len() > MAX_KEYS {
                return Err(WAIT_IF_FULL);
            }
        }
        for key in &keys {
            let times = attempts.entry(*key).or_default();
            times.retain(|at| is_recent(*at, now));
            times.push(now);
        }
        Ok(Attempt { keys, at: now })
    }

    /// Does not count the attempt after all, because it was no wrong password.
    pub(crate) fn forgive(&self, attempt: &Attempt) {
        let mut attempts = self.lock();
        for key in &attempt.keys {
            let Some(times) = attempts.get_mut(key) else { continue };
            if let Some(index) = times.iter().position(|at| *at == attempt.at) {
                times.remove(index);
            }
            if times.is_empty() {
                attempts.remove(key);
            }
        }
    }

    /// How long until another attempt is admitted; `None`: now.
    fn wait(&self, times: &[Instant], now: Instant) -> Option<Duration> {
        let oldest = times.get(times.len().checked_sub(self.per_minute)?)?;
        let wait = WINDOW.checked_sub(now.since(*oldest))?;
        (!wait.is_zero()).then_some(wait)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<KeyHash, Vec<Instant>>> {
        self.attempts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn is_recent(at: Instant, now: Instant) -> bool {
    now.since(at) < WINDOW
}

fn hash(key: &LimitKey<'_>) -> KeyHash {
    let (kind, text) = match key {
        LimitKey::Account(name) => ("account", name.to_ascii_lowercase()),
        LimitKey::Address(address) => ("address", network(address)),
        LimitKey::Session(id) => ("session", (*id).to_owned()),
    };
    Sha256::digest([kind, "\0", &text].concat()).into()
}

fn network(address: &str) -> String {
    match address.parse::<IpAddr>().map(|address| address.to_canonical()) {
        Ok(IpAddr::V6(address)) => format!("{:x?}", address.segments().first_chunk::<4>()),
        Ok(IpAddr::V4(address)) => address.to_string(),
        Err(_) => address.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::{Clock as _, TestClock};

    const SECOND: Duration = Duration::from_secs(1);

    struct Login {
        limit: RateLimit,
        clock: TestClock,
    }

    impl Login {
        fn new() -> Self {
            Self {
                limit: RateLimit::new(5),
                clock: TestClock::at(5000),
            }
        }

        fn begin(&self, name: &str, address: &str) -> Result<Attempt, Duration> {
            let keys = [LimitKey::Account(name), LimitKey::Address(address)];
            self.limit.begin(&keys, self.clock.instant())
        }

        fn wait(&self, name: &str, address: &str) -> Option<Duration> {
            self.begin(name, address).err()
        }
    }

    #[test]
    fn the_sixth_attempt_in_a_minute_waits_until_the_first_expires() {
        let login = Login::new();
        for number in 0..5 {
            assert_eq!(login.wait("ann", &format!("10.0.0.{number}")), None);
            login.clock.advance(SECOND);
        }
        assert_eq!(login.wait("ANN", "10.0.0.9"), Some(55 * SECOND));
        assert_eq!(login.wait("bob", "10.0.0.9"), None);
        // Refused attempts do not count.
        login.clock.advance(55 * SECOND);
        assert_eq!(login.wait("ann", "10.0.0.9"), None);
        assert_eq!(login.wait("ann", "10.0.0.9"), Some(SECOND));
    }

    #[test]
    fn attempts_from_an_address_count_for_all_names() {
        let login = Login::new();
        let waits: Vec<_> = (0..6).map(|n| login.wait(&format!("user{n}"), "10.0.0.1")).collect();
        assert_eq!(waits, [None, None, None, None, None, Some(60 * SECOND)]);
    }

    #[test]
    fn a_forgiven_attempt_does_not_count_and_others_still_do() {
        let login = Login::new();
        for _ in 0..4 {
            assert_eq!(login.wait("ann", "10.0.0.1"), None);
        }
        for _ in 0..20 {
            let right = login.begin("ann", "10.0.0.1").unwrap();
            login.limit.forgive(&right);
        }
        assert_eq!(login.wait("ann", "10.0.0.1"), None);
        assert!(login.wait("ann", "10.0.0.1").is_some());
    }

    #[test]
    fn many_names_neither_exhaust_memory_nor_lift_a_limit() {
        let login = Login::new();
        for _ in 0..5 {
            assert_eq!(login.wait("ann", "10.0.0.1"), None);
        }
        // Each attempt has two keys, and those of ann exist already.
        let others = (0..MAX_KEYS / 2).map(|n| login.wait(&format!("n{n}"), &format!("at {n}")));
        assert_eq!(others.last(), Some(Some(WAIT_IF_FULL)));
        assert!(login.wait("ann", "10.0.0.2").is_some());
        assert!(login.limit.lock().len() <= MAX_KEYS);
        login.clock.advance(60 * SECOND);
        assert_eq!(login.wait("new", "10.0.0.3"), None);
        assert_eq!(login.limit.lock().len(), 2);
    }

    #[test]
    fn ipv6_addresses_are_limited_by_their_64_bit_prefix() {
        assert_eq!(network("2001:db8::1"), network("2001:db8:0:0:ffff::2"));
        assert_ne!(network("2001:db8::1"), network("2001:db8:0:1::1"));
        assert_eq!(network("::ffff:10.0.0.1"), network("10.0.0.1"));
        assert_eq!(network("unknown"), "unknown");
    }
}
