//! What other nodes copy: first the whole state in parts, then the new events that this node has recorded or copied.

use std::collections::{BTreeMap, VecDeque};

use portcullis_model::auth::{
    BoundedTable, GuessCursor, GuessEvent, GuessPage, ListedEntry, NumberedEvent, Origin, PageLimits, Relayed,
};

use super::limiter::GuessLimiter;
use super::tables::SHARDS;

/// A node that is further behind copies the whole state again.
pub(super) const MAX_EVENTS: usize = 1 << 16;
/// The size of a large event when it is encoded.
const EVENT_BYTES: usize = 64;
/// A copy has one part for each shard, and one for the addresses.
const PARTS: u32 = SHARDS as u32 + 1;
/// The node keeps the next number of this many processes. Each start of a node is another one.
const MAX_ORIGINS: usize = 4096;

/// The latest events that were news to this node.
#[derive(Default)]
pub(super) struct EventLog {
    events: VecDeque<Relayed<NumberedEvent>>,
    /// The position of the oldest event.
    first: u64,
    /// An event with a lower number has come before, from its origin or from a third node.
    next_numbers: BTreeMap<Origin, u64>,
}

/// The next guesses for another node. One of the lists is empty.
pub struct GuessCopies {
    pub state: Vec<GuessEvent>,
    pub events: Vec<Relayed<NumberedEvent>>,
    pub next: GuessCursor,
    pub has_more: bool,
}

impl EventLog {
    pub(super) fn push_own(&mut self, event: GuessEvent) {
        let number = self.end();
        self.push(Relayed {
            origin: Origin::OWN,
            entry: NumberedEvent { number, event },
        });
    }

    fn push(&mut self, event: Relayed<NumberedEvent>) {
        if BoundedTable::GuessEvents.overflows(self.events.len() + 1, MAX_EVENTS) {
            self.events.pop_front();
            self.first += 1;
        }
        self.events.push_back(event);
    }

    /// Returns whether the event comes for the first time.
    fn note_arrival(&mut self, event: &Relayed<NumberedEvent>) -> bool {
        if BoundedTable::GuessOrigins.overflows(self.next_numbers.len() + 1, MAX_ORIGINS) {
            self.next_numbers.clear();
        }
        let next = self.next_numbers.entry(event.origin).or_default();
        let is_first = *next <= event.entry.number;
        *next = (*next).max(event.entry.number.saturating_add(1));
        is_first
    }

    fn read(&self, mut next: GuessCursor, limits: PageLimits<'_>) -> GuessCopies {
        let new = self.events.iter().skip((next.position - self.first) as usize);
        let listed = (next.position..).zip(new).map(|(position, relayed)| ListedEntry {
            position,
            origin: relayed.origin,
            bytes: EVENT_BYTES,
            entry: relayed.entry,
        });
        let page = limits.page_of(listed, self.end(), |event| event);
        next.position = page.next;
        GuessCopies {
            state: Vec::new(),
            events: page.entries,
            next,
            has_more: page.has_more,
        }
    }

    fn end(&self) -> u64 {
        self.first + self.events.len() as u64
    }
}

impl GuessLimiter {
    pub fn read(&self, next: GuessCursor, limits: PageLimits<'_>) -> GuessCopies {
        let mut copies = self.read_in_steady_time(next, limits);
        let shift = self.clock.to_wall_time();
        let new_events = copies.events.iter_mut().map(|relayed| &mut relayed.entry.event);
        for event in copies.state.iter_mut().chain(new_events) {
            *event = shift.event(*event);
        }
        copies
    }

    fn read_in_steady_time(&self, mut next: GuessCursor, limits: PageLimits<'_>) -> GuessCopies {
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
            return log.read(next, limits);
        }
        drop(log);
        self.read_state(next, limits.max_bytes / EVENT_BYTES)
    }

    /// Like [`Self::read`], for the disk and for nodes of release 0.3.0. It has no new events of other nodes.
    pub fn page(&self, next: GuessCursor) -> GuessPage {
        let mut copies = self.read(next, PageLimits::released(false));
        copies
            .state
            .extend(copies.events.iter().map(|relayed| relayed.entry.event));
        GuessPage {
            events: copies.state,
            next: copies.next,
            has_more: copies.has_more,
        }
    }

    /// The next parts of the whole state. The page ends with the part that reaches `max_events`.
    fn read_state(&self, mut next: GuessCursor, max_events: usize) -> GuessCopies {
        let mut state = Vec::new();
        let now = self.clock.now();
        while next.part < PARTS && state.len() < max_events {
            if next.part == PARTS - 1 {
                self.addresses.lock().copy(now, &mut state);
            } else {
                self.known.copy_shard(next.part.into(), &mut state);
                self.names.of(next.part.into()).budgets.lock().copy(now, &mut state);
            }
            next.part += 1;
        }
        GuessCopies {
            state,
            events: Vec::new(),
            next,
            has_more: true,
        }
    }

    /// Adds the state of another node.
    pub fn merge(&self, events: Vec<GuessEvent>) {
        let now = self.clock.now();
        let shift = self.clock.to_steady_time();
        for event in events {
            self.apply(shift.event(event), now);
        }
    }

    /// Adds the new events of other nodes, and offers them to third ones.
    pub fn merge_events(&self, events: Vec<Relayed<NumberedEvent>>) {
        let now = self.clock.now();
        let shift = self.clock.to_steady_time();
        for mut relayed in events {
            relayed.entry.event = shift.event(relayed.entry.event);
            let is_first = self.log.lock().note_arrival(&relayed);
            if is_first && self.apply(relayed.entry.event, now) {
                self.log.lock().push(relayed);
            }
        }
    }
}
