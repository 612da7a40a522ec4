//! What other nodes copy: first the whole state in parts, then the new events of this node.

use std::collections::VecDeque;

use portcullis_model::auth::{GuessCursor, GuessEvent, GuessPage};

use super::limiter::GuessLimiter;
use super::tables::SHARDS;

/// A node that is further behind copies the whole state again.
pub(super) const MAX_EVENTS: usize = 1 << 16;
/// A page ends after the part or the event that reaches this number.
const PAGE_EVENTS: usize = 8192;
/// A copy has one part for each shard, and one for the addresses.
const PARTS: u32 = SHARDS as u32 + 1;

/// The latest events of this node.
#[derive(Default)]
pub(super) struct EventLog {
    events: VecDeque<GuessEvent>,
    /// The position of the oldest event.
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

    fn page(&self, mut next: GuessCursor) -> GuessPage {
        let new = self.events.iter().skip((next.position - self.first) as usize);
        let events: Vec<_> = new.take(PAGE_EVENTS).copied().collect();
        next.position += events.len() as u64;
        let has_more = next.position < self.end();
        GuessPage { events, next, has_more }
    }

    fn end(&self) -> u64 {
        self.first + self.events.len() as u64
    }
}

impl GuessLimiter {
    /// The next events for another node.
    pub fn page(&self, mut next: GuessCursor) -> GuessPage {
        let log = self.log.lock();
        let is_copying = next.part < PARTS;
        // A copy in progress goes on in any case. Otherwise a flood could keep it from ever reaching its last part.
        if next.run != self.run || (next.position < log.first && !is_copying) {
            next = GuessCursor {
                run: self.run,
                position: log.end(),
                part: 0,
            };
        }
        if next.part >= PARTS {
            return log.page(next);
        }
        drop(log);
        self.page_of_state(next)
    }

    /// The next parts of the whole state.
    fn page_of_state(&self, mut next: GuessCursor) -> GuessPage {
        let mut events = Vec::new();
        let now = self.clock.now();
        while next.part < PARTS && events.len() < PAGE_EVENTS {
            if next.part == PARTS - 1 {
                self.addresses.lock().copy(now, &mut events);
            } else {
                self.known.copy_shard(next.part.into(), &mut events);
                self.names.of(next.part.into()).budgets.lock().copy(now, &mut events);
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
