//! The bounded table of remembered logins. Other nodes and the disk copy it, page by page.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use parking_lot::RwLock;
use portcullis_model::auth::{
    BoundedTable, CacheTag, ListedEntry, LoginEntry, LoginEntryKey, Origin, Page, PageLimits, Relayed, Timestamp,
};
use sha2::{Digest as _, Sha256};

use super::dropped;
use super::dropped::LoginLimits;

/// The default for the memory of all entries together. Beyond it, the entries that are idle for the longest time are forgotten.
pub const DEFAULT_TABLE_BYTES: usize = 512 << 20;
/// The memory of an entry besides its bytes.
const ENTRY_OVERHEAD: usize = 300;
/// The limit of different clients with the same names at one operator.
const MAX_NAMESAKES: usize = 16;
/// The size of an encoded entry without its bytes.
const ENCODED_OVERHEAD: usize = 60;
/// One call removes at most this many expired entries, which keeps the lock short.
const EXPIRED_AT_ONCE: usize = 2000;
/// An entry in use is extended this often while new entries replace a whole table.
const EXTENSIONS_PER_TURNOVER: usize = 16;

pub(crate) struct LoginTable {
    max_bytes: usize,
    entries: RwLock<TableEntries>,
}

#[derive(Default)]
struct TableEntries {
    by_key: BTreeMap<LoginEntryKey, Arc<Slot>>,
    /// The slots of `by_key`, oldest write first. Other nodes and the disk copy them in this order.
    by_position: BTreeMap<u64, Arc<Slot>>,
    by_end: BTreeSet<SlotEnd>,
    /// The search for expired entries goes on here. It has kept the earlier ones because they have denials.
    next_to_expire: SlotEnd,
    next_position: u64,
    bytes: usize,
    /// The bytes of all entries that have had a new key, also of those that are gone.
    added_bytes: usize,
    /// The number of entries that were removed for lack of room, before their time.
    displaced: u64,
}

/// Orders the entries by their last use. All nodes have the same times, so they forget the same clients.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct SlotEnd {
    kept_until: Timestamp,
    position: u64,
}

struct Slot {
    key: LoginEntryKey,
    bytes: Box<[u8]>,
    written_at: Timestamp,
    kept_until: Timestamp,
    position: u64,
    origin: Origin,
    /// The table's `added_bytes` when the entry was written.
    added_before: usize,
}

/// The start of the SHA-256 of some values.
pub(crate) fn digest<const N: usize>(parts: &[&[u8]]) -> [u8; N] {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u32).to_le_bytes());
        hash.update(part);
    }
    hash.finalize().first_chunk().copied().unwrap_or([0; N])
}

impl Default for LoginTable {
    fn default() -> Self {
        Self::with_limit(DEFAULT_TABLE_BYTES)
    }
}

impl LoginTable {
    pub(crate) fn with_limit(max_bytes: usize) -> Self {
        Self {
            max_bytes: BoundedTable::RememberedLoginBytes.limit(max_bytes),
            entries: RwLock::default(),
        }
    }

    /// Includes expired entries that were not removed yet.
    pub(crate) fn count(&self) -> usize {
        self.entries.read().by_key.len()
    }

    /// The entries with these names, of one operator or of all.
    pub(super) fn find(&self, names: CacheTag, operator: Option<u64>, now: Timestamp) -> Vec<LoginEntry> {
        let entries = self.entries.read();
        let slots = entries.by_key.range(keys_with(names, operator));
        let kept = slots.filter(|(_, slot)| now < slot.kept_until);
        kept.map(|(_, slot)| slot.entry()).collect()
    }

    /// Also finds an entry that has expired.
    pub(super) fn written_at(&self, key: LoginEntryKey) -> Option<Timestamp> {
        self.entries.read().by_key.get(&key).map(|slot| slot.written_at)
    }

    /// Whether a login with these names is idle for too long to count, and has had denials.
    pub(super) fn has_expired_denials(&self, names: CacheTag, operator: Option<u64>, now: Timestamp) -> bool {
        let entries = self.entries.read();
        let mut slots = entries.by_key.range(keys_with(names, operator));
        slots.any(|(_, slot)| slot.kept_until <= now && LoginLimits::of(&slot.bytes).has_denials)
    }

    /// Whether new entries can displace this one soon. Extensions do not count as new, or they would cause each other.
    pub(super) fn is_at_risk(&self, key: LoginEntryKey) -> bool {
        let entries = self.entries.read();
        if entries.bytes < self.max_bytes / 2 {
            return false;
        }
        entries.by_key.get(&key).is_some_and(|slot| {
            entries.added_bytes.wrapping_sub(slot.added_before) > self.max_bytes / EXTENSIONS_PER_TURNOVER
        })
    }

    /// The number of entries that a full table has forgotten before their time.
    pub(crate) fn displaced(&self) -> u64 {
        self.entries.read().displaced
    }

    /// Removes some of the expired entries. `now` must not be doubtful.
    pub(crate) fn remove_expired(&self, now: Timestamp) {
        self.entries.write().remove_expired(now);
    }

    /// Writes an entry of this node.
    pub(crate) fn put(&self, entry: LoginEntry, now: Timestamp) {
        self.entries.write().put(entry, Origin::OWN, self.max_bytes, now);
    }

    /// Adds the entries of other nodes. Of two entries with one key, all nodes keep the one that was written later.
    pub(crate) fn merge(&self, copies: Vec<Relayed<LoginEntry>>, now: Timestamp) {
        for Relayed { origin, entry } in copies {
            self.entries.write().put(entry, origin, self.max_bytes, now);
        }
    }

    /// The entries from this position on.
    pub(crate) fn read(&self, from: u64, limits: PageLimits<'_>) -> Page<LoginEntry> {
        let entries = self.entries.read();
        let listed = entries.by_position.range(from..).map(|(position, slot)| ListedEntry {
            position: *position,
            origin: slot.origin,
            bytes: ENCODED_OVERHEAD + slot.bytes.len(),
            entry: slot.as_ref(),
        });
        limits.page_of(listed, entries.next_position, Slot::entry)
    }

    /// Forgets all entries. Positions go on, so that readers miss no later entry.
    pub(super) fn clear(&self) {
        let mut entries = self.entries.write();
        *entries = TableEntries {
            next_position: entries.next_position,
            displaced: entries.displaced,
            ..TableEntries::default()
        };
    }
}

fn keys_with(names: CacheTag, operator: Option<u64>) -> RangeInclusive<LoginEntryKey> {
    let key = |bound| LoginEntryKey {
        names,
        operator: operator.unwrap_or(bound),
        client: bound,
    };
    key(u64::MIN)..=key(u64::MAX)
}

impl Slot {
    const fn end(&self) -> SlotEnd {
        SlotEnd {
            kept_until: self.kept_until,
            position: self.position,
        }
    }

    fn entry(&self) -> LoginEntry {
        LoginEntry {
            key: self.key,
            bytes: self.bytes.to_vec(),
            written_at: self.written_at,
            kept_until: self.kept_until,
        }
    }
}

impl TableEntries {
    fn put(&mut self, entry: LoginEntry, origin: Origin, max_bytes: usize, now: Timestamp) {
        self.insert(entry, origin, now);
        self.make_room(max_bytes, now);
    }

    fn insert(&mut self, entry: LoginEntry, origin: Origin, now: Timestamp) {
        let key = entry.key;
        let is_newer = |old: &Arc<Slot>| (entry.written_at, entry.kept_until) > (old.written_at, old.kept_until);
        if !self.by_key.get(&key).is_none_or(is_newer) {
            return;
        }
        let is_new_key = self.remove(key).is_none();
        let has_expired = entry.kept_until < now.min(self.next_to_expire.kept_until);
        if has_expired && !LoginLimits::of(&entry.bytes).has_denials {
            return;
        }
        if is_new_key {
            self.added_bytes = self.added_bytes.wrapping_add(entry.bytes.len() + ENTRY_OVERHEAD);
        }
        let slot = Arc::new(Slot {
            key,
            bytes: entry.bytes.as_slice().into(),
            written_at: entry.written_at,
            kept_until: entry.kept_until,
            position: self.next_position,
            origin,
            added_before: self.added_bytes,
        });
        self.next_position += 1;
        self.bytes += slot.bytes.len() + ENTRY_OVERHEAD;
        self.by_position.insert(slot.position, Arc::clone(&slot));
        self.by_end.insert(slot.end());
        self.by_key.insert(key, slot);
        self.limit_namesakes(key);
    }

    fn limit_namesakes(&mut self, key: LoginEntryKey) {
        let namesakes = self.by_key.range(keys_with(key.names, Some(key.operator)));
        if BoundedTable::LoginsWithEqualNames.overflows(namesakes.clone().count(), MAX_NAMESAKES)
            && let Some((oldest, _)) = namesakes.min_by_key(|(_, slot)| slot.written_at)
        {
            self.remove(*oldest);
        }
    }

    fn make_room(&mut self, max_bytes: usize, now: Timestamp) {
        while BoundedTable::RememberedLoginBytes.overflows(self.bytes, max_bytes)
            && let Some(oldest) = self.by_end.first().and_then(|end| self.by_position.get(&end.position))
            && let Some(slot) = self.remove(oldest.key)
        {
            let is_early = now < slot.kept_until;
            self.displaced += u64::from(is_early);
            if LoginLimits::of(&slot.bytes).need_mark(is_early, now) {
                self.insert(dropped::mark(slot.key.operator), Origin::OWN, now);
            }
        }
    }

    fn remove_expired(&mut self, now: Timestamp) {
        let present = SlotEnd {
            kept_until: now,
            position: 0,
        };
        let mut expired = self.by_end.range(self.next_to_expire.min(present)..present).copied();
        let batch: Vec<_> = expired.by_ref().take(EXPIRED_AT_ONCE).collect();
        self.next_to_expire = expired.next().unwrap_or(present);
        for end in batch {
            if let Some(slot) = self.by_position.get(&end.position)
                && !LoginLimits::of(&slot.bytes).has_denials
            {
                self.remove(slot.key);
            }
        }
    }

    fn remove(&mut self, key: LoginEntryKey) -> Option<Arc<Slot>> {
        let slot = self.by_key.remove(&key)?;
        self.by_position.remove(&slot.position);
        self.by_end.remove(&slot.end());
        self.bytes -= slot.bytes.len() + ENTRY_OVERHEAD;
        Some(slot)
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::PAGE_ENTRIES;

    use super::*;

    const NOW: Timestamp = Timestamp(0);

    fn entry(names: u128, client: u64, written_at: u64) -> LoginEntry {
        LoginEntry {
            key: LoginEntryKey {
                names: names.to_le_bytes(),
                operator: 1,
                client,
            },
            bytes: written_at.to_le_bytes().into(),
            written_at: Timestamp(written_at),
            kept_until: Timestamp(100_000),
        }
    }

    fn found(table: &LoginTable, names: u128, now: Timestamp) -> Vec<u64> {
        let entries = table.find(names.to_le_bytes(), None, now);
        entries.iter().map(|entry| entry.written_at.0).collect()
    }

    #[test]
    fn a_full_table_forgets_its_oldest_entries() {
        let table = LoginTable::with_limit(2 * (ENTRY_OVERHEAD + 8));
        (0..3).for_each(|names| table.put(entry(names, 0, 5), NOW));
        assert_eq!([0, 1, 2].map(|names| found(&table, names, NOW).len()), [0, 1, 1]);
    }

    #[test]
    fn equal_names_at_one_operator_have_a_limit_of_their_own() {
        let table = LoginTable::default();
        (1..=40).for_each(|client| table.put(entry(7, client, client), NOW));
        assert_eq!(found(&table, 7, NOW), (25..=40).collect::<Vec<_>>());
    }

    #[test]
    fn expired_entries_are_not_found_and_make_room() {
        let table = LoginTable::default();
        (0..3).for_each(|names| table.put(entry(names, 0, 5), NOW));
        let later = Timestamp(100_000);
        assert!(found(&table, 0, later).is_empty());
        table.put(entry(3, 0, 5), later);
        assert_eq!(found(&table, 0, NOW), [5], "the clock can return");
        table.remove_expired(Timestamp(100_001));
        table.put(entry(4, 0, 5), Timestamp(100_001));
        assert_eq!(table.count(), 0);
    }

    #[test]
    fn a_late_copy_of_an_idle_entry_displaces_no_busy_one() {
        let table = LoginTable::with_limit(ENTRY_OVERHEAD + 8);
        table.put(entry(1, 0, 5), NOW);
        let idle = LoginEntry {
            kept_until: Timestamp(50_000),
            ..entry(2, 0, 5)
        };
        table.merge(vec![Relayed::of_unknown_origin(idle)], NOW);
        assert_eq!([1, 2].map(|names| found(&table, names, NOW).len()), [1, 0]);
    }

    #[test]
    fn two_nodes_keep_all_clients_and_the_later_login_of_each() {
        let one = LoginTable::default();
        let other = LoginTable::default();
        one.put(entry(7, 1, 10), NOW);
        one.put(entry(7, 2, 11), NOW);
        other.put(entry(7, 1, 12), NOW);
        other.put(entry(7, 3, 13), NOW);
        other.merge(
            one.page(0, false)
                .entries
                .into_iter()
                .map(Relayed::of_unknown_origin)
                .collect(),
            NOW,
        );
        one.merge(
            other
                .page(0, true)
                .entries
                .into_iter()
                .map(Relayed::of_unknown_origin)
                .collect(),
            NOW,
        );
        assert_eq!([&one, &other].map(|table| found(table, 7, NOW)), [[12, 11, 13]; 2]);
        assert_eq!(one.page(0, false).entries.len(), 1);
    }

    #[test]
    fn a_table_is_copied_in_bounded_pages() {
        let table = LoginTable::default();
        (0..=PAGE_ENTRIES as u128).for_each(|names| table.put(entry(names, 0, 5), NOW));
        let first = table.page(0, false);
        let second = table.page(first.next, false);
        assert_eq!((first.entries.len(), first.has_more), (PAGE_ENTRIES, true));
        assert_eq!((second.entries.len(), second.has_more), (1, false));
    }
}
