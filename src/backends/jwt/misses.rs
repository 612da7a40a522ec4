//! Limits the fetches that tokens cause, because clients can send any key id.
//!
//! The ids of another issuer are remembered, so that its tokens do not use up the fetches that a new key needs.

use std::collections::VecDeque;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use portcullis_model::auth::Instant;

use super::fetch_state::FetchNumbers;

/// The period of the limits below, and the time until a key id is looked for again.
const WINDOW: Duration = Duration::from_secs(30);
/// Fetches in a window. Only key ids that no fetch has looked for yet may use all of them.
const MAX_FETCHES: u32 = 4;
const MAX_REPEATED_FETCHES: u32 = 2;
const MAX_REMEMBERED: usize = 256;

/// The key ids of tokens that the current keys do not verify.
#[derive(Default)]
pub(super) struct Misses {
    hasher: RandomState,
    /// The most recently used id comes first.
    misses: VecDeque<Miss>,
    window: Option<FetchWindow>,
}

struct FetchWindow {
    started: Instant,
    fetches: u32,
}

#[derive(Clone, Copy)]
pub(super) struct Miss {
    key_id: u64,
    since: Instant,
    /// The number of the first fetch that is recent enough to judge the token.
    pub(super) fetch: u64,
    /// Whether a fetch has succeeded since the id was first seen.
    pub(super) was_sought: bool,
}

impl Misses {
    /// Notes a key id.
    pub(super) fn note(&mut self, key_id: Option<&str>, fetches: FetchNumbers, now: Instant) -> Miss {
        let key_id = self.hasher.hash_one(key_id);
        let known = self.misses.iter().position(|miss| miss.key_id == key_id);
        let mut miss = known.and_then(|at| self.misses.remove(at)).unwrap_or(Miss {
            key_id,
            since: now,
            fetch: fetches.upcoming(),
            was_sought: false,
        });
        if fetches.succeeded >= miss.fetch {
            miss.was_sought = true;
            if now.since(miss.since) >= WINDOW {
                miss.since = now;
                miss.fetch = fetches.upcoming();
            }
        }
        self.misses.push_front(miss);
        self.misses.truncate(MAX_REMEMBERED);
        miss
    }

    /// Forgets an id whose key was found.
    pub(super) fn forget(&mut self, found: Miss) {
        self.misses.retain(|miss| miss.key_id != found.key_id);
    }

    /// Counts a fetch, unless there were too many.
    pub(super) fn allow_fetch(&mut self, is_new_id: bool, now: Instant) -> bool {
        self.window.take_if(|window| now.since(window.started) >= WINDOW);
        let window = self.window.get_or_insert(FetchWindow {
            started: now,
            fetches: 0,
        });
        let limit = if is_new_id { MAX_FETCHES } else { MAX_REPEATED_FETCHES };
        if window.fetches >= limit {
            return false;
        }
        window.fetches += 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{Clock as _, TestClock};

    use super::{FetchNumbers, MAX_REMEMBERED, Misses};

    #[test]
    fn a_flood_of_key_ids_is_bounded_and_does_not_displace_one_that_is_in_use() {
        let mut misses = Misses::default();
        let now = TestClock::at(0).instant();
        misses.note(Some("in use"), FetchNumbers::default(), now);
        let after_one = FetchNumbers {
            started: 1,
            finished: 1,
            succeeded: 1,
        };
        for id in 0..1000 {
            misses.note(Some(&id.to_string()), after_one, now);
            if id % 100 == 0 {
                assert!(misses.note(Some("in use"), after_one, now).was_sought);
            }
        }
        assert_eq!(misses.misses.len(), MAX_REMEMBERED);
    }
}
