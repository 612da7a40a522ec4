//! A bounded cache in memory that other nodes can copy, page by page.

use std::collections::{BTreeMap, HashMap};

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use super::copies::{ListedEntry, Origin, Page, PageLimits, Relayed};
use crate::auth::BoundedTable;
use crate::auth::clock::Timestamp;

/// Limit of all values of a cache together.
const MAX_BYTES: usize = 256 << 20;
/// The size of an encoded entry without its value.
const ENTRY_BYTES: usize = 32;
/// Expired entries that an insert removes. The limit keeps the lock short.
const EXPIRED_PER_INSERT: usize = 4;

/// The key of an entry: the start of a cryptographic hash.
pub type CacheTag = [u8; 16];

/// Keeps values until they expire. When it is full, it drops the oldest. `moka` cannot list what was added since a position.
pub struct SharedCache<V> {
    max_entries: usize,
    bytes_of: fn(&V) -> usize,
    entries: RwLock<CacheEntries<V>>,
}

struct CacheEntries<V> {
    by_tag: HashMap<CacheTag, CacheSlot<V>>,
    /// The tags in the order of insertion.
    by_position: BTreeMap<u64, Insertion>,
    next_position: u64,
    bytes: usize,
}

struct CacheSlot<V> {
    value: V,
    expires_at: Timestamp,
    position: u64,
}

struct Insertion {
    tag: CacheTag,
    origin: Origin,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheEntry<V> {
    tag: CacheTag,
    value: V,
    expires_at: Timestamp,
}

impl<V> CacheEntry<V> {
    pub const fn tag(&self) -> CacheTag {
        self.tag
    }

    pub const fn expires_at(&self) -> Timestamp {
        self.expires_at
    }
}

impl<V: Clone> SharedCache<V> {
    /// `bytes_of` estimates the memory that a value has allocated.
    pub fn new(max_entries: usize, bytes_of: fn(&V) -> usize) -> Self {
        let entries = CacheEntries {
            by_tag: HashMap::new(),
            by_position: BTreeMap::new(),
            next_position: 0,
            bytes: 0,
        };
        Self {
            max_entries,
            bytes_of,
            entries: RwLock::new(entries),
        }
    }

    /// The number of entries, including expired ones that were not removed yet.
    pub fn count(&self) -> usize {
        self.entries.read().by_tag.len()
    }

    pub fn get(&self, tag: &CacheTag, now: Timestamp) -> Option<V> {
        self.entries.read().get(tag, now)
    }

    /// When an entry expires. `None` if it has, or if it is missing.
    pub fn end_of(&self, tag: &CacheTag, now: Timestamp) -> Option<Timestamp> {
        let end = self.entries.read().by_tag.get(tag)?.expires_at;
        (now < end).then_some(end)
    }

    /// Like [`Self::get`]. If the entry expires before `due`, it is extended until `expires_at`.
    pub fn get_and_extend(&self, tag: &CacheTag, due: Timestamp, expires_at: Timestamp, now: Timestamp) -> Option<V> {
        if let Some(value) = self.get(tag, due) {
            return Some(value);
        }
        self.get(tag, now)?;
        let mut entries = self.entries.write();
        let slot = entries.by_tag.get(tag)?;
        let value = slot.value.clone();
        let expires_at = slot.expires_at.max(expires_at);
        let entry = CacheEntry {
            tag: *tag,
            value: value.clone(),
            expires_at,
        };
        self.add(&mut entries, entry, Origin::OWN, now);
        Some(value)
    }

    /// Adds or replaces an entry.
    pub fn insert(&self, tag: CacheTag, value: V, expires_at: Timestamp, now: Timestamp) {
        self.overwrite(&mut self.entries.write(), CacheEntry { tag, value, expires_at }, now);
    }

    /// Gives this value to all entries that fit a condition. Other nodes copy them like new entries.
    pub fn replace_all(&self, fits: impl Fn(&V) -> bool, value: &V, expires_at: Timestamp, now: Timestamp) {
        let mut entries = self.entries.write();
        let slots = entries.by_tag.iter();
        let slots = slots.filter(|(_, slot)| now < slot.expires_at && fits(&slot.value));
        for tag in slots.map(|(tag, _)| *tag).collect::<Vec<_>>() {
            let value = value.clone();
            self.overwrite(&mut entries, CacheEntry { tag, value, expires_at }, now);
        }
    }

    /// Returns the value of an entry. Adds the entry first if it is missing.
    pub fn get_or_insert(&self, tag: CacheTag, value: V, expires_at: Timestamp, now: Timestamp) -> V {
        let mut entries = self.entries.write();
        if let Some(known) = entries.get(&tag, now) {
            return known;
        }
        let entry = CacheEntry {
            tag,
            value: value.clone(),
            expires_at,
        };
        self.add(&mut entries, entry, Origin::OWN, now);
        value
    }

    /// The entries from this position on.
    pub fn read(&self, from: u64, limits: PageLimits<'_>) -> Page<CacheEntry<V>> {
        let entries = self.entries.read();
        let listed = entries
            .by_position
            .range(from..)
            .filter_map(|(position, Insertion { tag, origin })| {
                let slot = entries.by_tag.get(tag)?;
                Some(ListedEntry {
                    position: *position,
                    origin: *origin,
                    bytes: ENTRY_BYTES + (self.bytes_of)(&slot.value),
                    entry: (tag, slot),
                })
            });
        limits.page_of(listed, entries.next_position, |(tag, slot)| CacheEntry {
            tag: *tag,
            value: slot.value.clone(),
            expires_at: slot.expires_at,
        })
    }

    /// Adds the entries of other nodes. Of two entries with the same tag, the one that expires later stays.
    pub fn merge(&self, copies: Vec<Relayed<CacheEntry<V>>>, now: Timestamp) {
        for Relayed { origin, entry } in copies {
            let mut entries = self.entries.write();
            let known_until = entries.by_tag.get(&entry.tag).map_or(now, |old| old.expires_at);
            if known_until < entry.expires_at {
                self.add(&mut entries, entry, origin, now);
            }
        }
    }

    fn overwrite(&self, entries: &mut CacheEntries<V>, mut entry: CacheEntry<V>, now: Timestamp) {
        // The later expiry wins on other nodes, and the old entry can come from a node with a fast clock.
        if let Some(old) = entries.by_tag.get(&entry.tag) {
            let earliest = Timestamp(old.expires_at.0.saturating_add(1));
            entry.expires_at = entry.expires_at.max(earliest);
        }
        self.add(entries, entry, Origin::OWN, now);
    }

    fn add(&self, entries: &mut CacheEntries<V>, entry: CacheEntry<V>, origin: Origin, now: Timestamp) {
        let CacheEntry { tag, value, expires_at } = entry;
        let position = entries.next_position;
        self.remove(entries, &tag);
        entries.next_position += 1;
        entries.bytes += (self.bytes_of)(&value);
        entries.by_position.insert(position, Insertion { tag, origin });
        entries.by_tag.insert(
            tag,
            CacheSlot {
                value,
                expires_at,
                position,
            },
        );
        self.make_room(entries, now);
    }

    /// Removes the oldest entries while the cache is full, and a few that have expired.
    fn make_room(&self, entries: &mut CacheEntries<V>, now: Timestamp) {
        let mut removed = 0;
        while let Some((_, first)) = entries.by_position.first_key_value() {
            let oldest = first.tag;
            let is_full = BoundedTable::CacheEntries.overflows(entries.by_tag.len(), self.max_entries)
                || entries.bytes > MAX_BYTES;
            let is_valid = entries.by_tag.get(&oldest).is_some_and(|slot| now < slot.expires_at);
            if !is_full && (is_valid || removed >= EXPIRED_PER_INSERT) {
                break;
            }
            self.remove(entries, &oldest);
            removed += 1;
        }
    }

    fn remove(&self, entries: &mut CacheEntries<V>, tag: &CacheTag) {
        if let Some(slot) = entries.by_tag.remove(tag) {
            entries.by_position.remove(&slot.position);
            entries.bytes -= (self.bytes_of)(&slot.value);
        }
    }
}

impl<V: Clone> CacheEntries<V> {
    fn get(&self, tag: &CacheTag, now: Timestamp) -> Option<V> {
        let slot = self.by_tag.get(tag).filter(|slot| now < slot.expires_at);
        slot.map(|slot| slot.value.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::{LARGE_PAGE_BYTES, PAGE_ENTRIES};

    const NOW: Timestamp = Timestamp(0);
    const LATER: Timestamp = Timestamp(100);

    fn tag(number: usize) -> CacheTag {
        (number as u128).to_le_bytes()
    }

    /// Each value is its own size.
    fn filled(max_entries: usize, count: usize, bytes: usize) -> SharedCache<usize> {
        let cache = SharedCache::new(max_entries, |bytes| *bytes);
        (0..count).for_each(|number| cache.insert(tag(number), bytes, LATER, NOW));
        cache
    }

    #[test]
    fn a_full_cache_drops_its_oldest_entries() {
        for cache in [filled(2, 3, 1), filled(100, 3, MAX_BYTES / 2)] {
            assert_eq!(
                [0, 1, 2].map(|number| cache.get(&tag(number), NOW).is_some()),
                [false, true, true]
            );
        }
    }

    #[test]
    fn expired_entries_are_not_found_and_make_room() {
        let cache = filled(100, 3, 1);
        assert_eq!(cache.get(&tag(0), LATER), None);
        cache.insert(tag(9), 1, Timestamp(200), LATER);
        assert_eq!(cache.count(), 1);
    }

    #[test]
    fn a_cache_is_copied_in_bounded_pages() {
        for (count, bytes) in [(PAGE_ENTRIES + 1, 0), (3, LARGE_PAGE_BYTES / 2)] {
            let source = filled(count, count, bytes);
            let copy = filled(count, 0, 0);
            let first = source.page(0, false);
            let second = source.page(first.next, false);
            assert!(first.has_more && !second.has_more);
            copy.merge(first.into_entries(), NOW);
            copy.merge(second.into_entries(), NOW);
            assert_eq!(copy.count(), count);
            assert!(copy.page(0, false).entries.is_empty() && !copy.page(0, true).entries.is_empty());
        }
    }

    #[test]
    fn the_last_insert_wins_on_both_nodes_although_its_clock_is_behind() {
        let one = filled(9, 1, 1);
        let other = filled(9, 0, 0);
        other.merge(one.page(0, true).into_entries(), NOW);
        other.insert(tag(0), 2, Timestamp(50), NOW);
        other.merge(one.page(0, true).into_entries(), NOW);
        one.merge(other.page(0, true).into_entries(), NOW);
        assert_eq!([one, other].map(|cache| cache.get(&tag(0), NOW)), [Some(2); 2]);
    }
}
