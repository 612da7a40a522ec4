//! Bounded tables of tags.

use std::collections::HashMap;

use parking_lot::{Mutex, MutexGuard};
use portcullis_model::auth::Timestamp;

/// Tables are split, so that threads rarely wait for each other and making room takes little time.
pub(super) const SHARDS: usize = 64;

pub(super) struct Shards<T>(pub(super) Box<[T; SHARDS]>);

impl<T: Default> Default for Shards<T> {
    fn default() -> Self {
        Self(Box::new(std::array::from_fn(|_| T::default())))
    }
}

impl<T> Shards<T> {
    #[expect(clippy::indexing_slicing, reason = "the remainder is less than the length")]
    pub(super) fn of(&self, tag: u64) -> &T {
        &self.0[tag as usize % SHARDS]
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

/// The latest time for each tag. When it is full, it forgets the earliest eighth.
#[derive(Default)]
pub(super) struct Times<const MAX: usize>(pub(super) HashMap<u64, Timestamp>);

impl<const MAX: usize> Times<MAX> {
    pub(super) fn get(&self, tag: u64) -> Option<Timestamp> {
        self.0.get(&tag).copied()
    }

    /// Does nothing if the table lacks the tag.
    pub(super) fn lower(&mut self, tag: u64, time: Timestamp) {
        if let Some(known) = self.0.get_mut(&tag) {
            *known = time.min(*known);
        }
    }

    pub(super) fn raise(&mut self, tag: u64, time: Timestamp) {
        if let Some(known) = self.0.get_mut(&tag) {
            *known = time.max(*known);
            return;
        }
        if self.0.len() >= MAX {
            // Drained and filled again, because deleted slots would make the table grow.
            let mut all: Vec<_> = self.0.drain().collect();
            all.select_nth_unstable_by_key(MAX / 8, |(_, time)| *time);
            self.0.extend(all.into_iter().skip(MAX / 8));
        }
        self.0.insert(tag, time);
    }
}
