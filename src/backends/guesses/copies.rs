//! What other nodes copy: first the whole state in parts, then the new events of this node.

use std::collections::VecDeque;

use portcullis_model::auth::{GuessCursor, GuessEvent, GuessPage};

use super::limiter::GuessLimiter;
use super::tables::{SHARDS, lock};

/// A node that is further behind copies the whole state again.
pub(super) const MAX_EVENTS: usize = 1 << 16;
/// A page ends after the part or the event that reaches this number.
const PAGE_EVENTS: usize = 8192;
/// One for each shard, and one for the addresses.
const PARTS: u32 = SHARDS as u32 + 1;

/// The latest events of this node.
#[derive(Default)]
pub(super) struct EventLog {
    events: VecDeque<GuessEvent>,
    /// The position of the oldest one.
    first: u64,
}

impl EventLog {
    pub(super) fn push(&mut self, event: GuessEvent) {
        if self.events.len() == MAX_EVENTS {
            self.events.pop_front();
            self.first += 1;
        }
        self.events.push_back(event);
    }

    fn end(&self) -> u64 {
        self.first + self.events.len() as u64
    }
}

impl GuessLimiter {
    /// The next events for another node.
    pub fn page(&self, mut next: GuessCursor) -> GuessPage {
        let log = lock(&self.log);
        let is_copying = next.part < PARTS;
        // A copy in progress goes on in any case. Otherwise a flood could keep it from ever reaching its last part.
        if next.run != self.run || (next.position < log.first && !is_copying) {
            next = GuessCursor {
                run: self.run,
                position: log.end(),
                part: 0,
            };
        }
        let mut events = Vec::new();
        if next.part >= PARTS {
            let new = log.events.iter().skip((next.position - log.first) as usize);
            events.extend(new.take(PAGE_EVENTS));
            next.position += events.len() as u64;
            let has_more = next.position < log.end();
            return GuessPage { events, next, has_more };
        }
        drop(log);
        let now = self.clock.now();
        while next.part < PARTS && events.len() < PAGE_EVENTS {
            if next.part == PARTS - 1 {
                lock(&self.addresses).copy(now, &mut events);
            } else {
                self.known.copy_shard(next.part.into(), &mut events);
                lock(&self.names.of(next.part.into()).budgets).copy(now, &mut events);
            }
            next.part += 1;
        }
        GuessPage {
            events,
            next,
            has_more: true,
        }
    }

    /// Adds the events of another node.
    pub fn merge(&self, events: Vec<GuessEvent>) {
        let now = self.clock.now();
        for event in events {
            self.apply(event, now);
        }
    }
}
