//! Bounded tables of tags.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use portcullis_model::auth::{BoundedTable, Timestamp};

/// Tables are split, so that threads rarely wait for each other and making room takes little time.
pub(super) const SHARDS: usize = 64;

pub(super) struct Shards<T>(Box<[T; SHARDS]>);

impl<T: Default> Default for Shards<T> {
    fn default() -> Self {
        Self(Box::new(std::array::from_fn(|_| T::default())))
    }
}

impl<T> Shards<T> {
    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter()
    }

    #[expect(clippy::indexing_slicing, reason = "the remainder is less than the length")]
    pub(super) fn of(&self, tag: u64) -> &T {
        &self.0[tag as usize % SHARDS]
    }
}

/// The latest time for each tag. A full table forgets the earliest eighth.
#[derive(Default)]
pub(super) struct Times<const MAX: usize> {
    pub(super) by_tag: HashMap<u64, Timestamp, BuildHasherDefault<TagHasher>>,
}

/// A tag is a keyed hash already, so no client can choose where it lands.
#[derive(Default)]
pub(super) struct TagHasher(u64);

impl Hasher for TagHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64((*byte).into()));
    }

    fn write_u64(&mut self, tag: u64) {
        self.0 = self.0.rotate_left(8) ^ tag;
    }

    /// The lowest bits have chosen the shard, so they are equal in one table.
    fn finish(&self) -> u64 {
        self.0 ^ (self.0 >> 32)
    }
}

impl<const MAX: usize> Times<MAX> {
    pub(super) fn get(&self, tag: u64) -> Option<Timestamp> {
        self.by_tag.get(&tag).copied()
    }

    /// Does nothing if the table lacks the tag.
    pub(super) fn lower(&mut self, tag: u64, time: Timestamp) {
        if let Some(known) = self.by_tag.get_mut(&tag) {
            *known = time.min(*known);
        }
    }

    pub(super) fn raise(&mut self, table: BoundedTable, tag: u64, time: Timestamp) {
        if let Some(known) = self.by_tag.get_mut(&tag) {
            *known = time.max(*known);
            return;
        }
        if table.overflows(self.by_tag.len() + 1, MAX) {
            // The table is drained and filled again, because deleted slots would make it grow.
            let mut all: Vec<_> = self.by_tag.drain().collect();
            let eighth = all.len() / 8;
            all.select_nth_unstable_by_key(eighth, |(_, time)| *time);
            self.by_tag.extend(all.into_iter().skip(eighth));
        }
        self.by_tag.insert(tag, time);
    }
}
