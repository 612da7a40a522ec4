//! The bounded table of remembered logins. Other nodes and the disk copy it, page by page.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use parking_lot::RwLock;
use portcullis_model::auth::{
    CacheTag, ListedEntry, LoginEntry, LoginEntryKey, LoginPage, Origin, Page, PageLimits, Relayed, Timestamp,
};
use sha2::{Digest as _, Sha256};

/// The memory of all entries together. Beyond it, the entries that were written or extended first are forgotten.
const MAX_TABLE_BYTES: usize = 512 << 20;
/// The memory of an entry besides its bytes.
const ENTRY_OVERHEAD: usize = 270;
/// The limit of different clients with the same names at one operator.
const MAX_NAMESAKES: usize = 16;
/// The size of an encoded entry without its bytes.
const ENCODED_OVERHEAD: usize = 60;
/// Expired entries that a write removes. The limit keeps the lock short.
const EXPIRED_PER_WRITE: usize = 4;

pub(crate) struct LoginTable {
    max_bytes: usize,
    entries: RwLock<TableEntries>,
}

#[derive(Default)]
struct TableEntries {
    by_key: BTreeMap<LoginEntryKey, Slot>,
    /// The keys in the order in which they were written.
    by_position: BTreeMap<u64, LoginEntryKey>,
    next_position: u64,
    bytes: usize,
}

struct Slot {
    bytes: Box<[u8]>,
    written_at: Timestamp,
    kept_until: Timestamp,
    position: u64,
    origin: Origin,
}

/// The start of the SHA-256 of some values.
pub(super) fn digest<const N: usize>(parts: &[&[u8]]) -> [u8; N] {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u32).to_le_bytes());
        hash.update(part);
    }
    hash.finalize().first_chunk().copied().unwrap_or([0; N])
}

impl Default for LoginTable {
    fn default() -> Self {
        Self::with_limit(MAX_TABLE_BYTES)
    }
}

impl LoginTable {
    pub(crate) fn with_limit(max_bytes: usize) -> Self {
        Self {
            max_bytes,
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
        kept.map(|(key, slot)| slot.entry(*key)).collect()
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
        let listed = entries.by_position.range(from..).filter_map(|(position, key)| {
            let slot = entries.by_key.get(key)?;
            Some(ListedEntry {
                position: *position,
                origin: slot.origin,
                bytes: ENCODED_OVERHEAD + slot.bytes.len(),
                entry: (key, slot),
            })
        });
        limits.page_of(listed, entries.next_position, |(key, slot)| slot.entry(*key))
    }

    /// Like [`Self::read`], for the disk and for nodes of release 0.3.0.
    pub(crate) fn page(&self, from: u64, with_copies: bool) -> LoginPage {
        let page = self.read(from, PageLimits::released(with_copies));
        LoginPage {
            next: page.next,
            has_more: page.has_more,
            entries: page.into_entries(),
        }
    }

    /// Forgets all entries. Positions go on, so that readers miss no later entry.
    pub(super) fn clear(&self) {
        let mut entries = self.entries.write();
        *entries = TableEntries {
            next_position: entries.next_position,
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
    fn entry(&self, key: LoginEntryKey) -> LoginEntry {
        LoginEntry {
            key,
            bytes: self.bytes.to_vec(),
            written_at: self.written_at,
            kept_until: self.kept_until,
        }
    }
}

impl TableEntries {
    fn put(&mut self, entry: LoginEntry, origin: Origin, max_bytes: usize, now: Timestamp) {
        let key = entry.key;
        let is_newer = |old: &Slot| (entry.written_at, entry.kept_until) > (old.written_at, old.kept_until);
        if entry.kept_until <= now || !self.by_key.get(&key).is_none_or(is_newer) {
            return;
        }
        self.remove(key);
        let slot = Slot {
            bytes: entry.bytes.as_slice().into(),
            written_at: entry.written_at,
            kept_until: entry.kept_until,
            position: self.next_position,
            origin,
        };
        self.next_position += 1;
        self.bytes += slot.bytes.len() + ENTRY_OVERHEAD;
        self.by_position.insert(slot.position, key);
        self.by_key.insert(key, slot);
        self.limit_namesakes(key);
        self.make_room(max_bytes, now);
    }

    fn limit_namesakes(&mut self, key: LoginEntryKey) {
        let namesakes = self.by_key.range(keys_with(key.names, Some(key.operator)));
        if namesakes.clone().count() > MAX_NAMESAKES
            && let Some((oldest, _)) = namesakes.min_by_key(|(_, slot)| slot.written_at)
        {
            self.remove(*oldest);
        }
    }

    fn make_room(&mut self, max_bytes: usize, now: Timestamp) {
        let mut removed = 0;
        while let Some((_, &oldest)) = self.by_position.first_key_value() {
            let has_expired = self.by_key.get(&oldest).is_some_and(|slot| slot.kept_until <= now);
            if self.bytes <= max_bytes && (!has_expired || removed >= EXPIRED_PER_WRITE) {
                return;
            }
            self.remove(oldest);
            removed += 1;
        }
    }

    fn remove(&mut self, key: LoginEntryKey) {
        if let Some(slot) = self.by_key.remove(&key) {
            self.by_position.remove(&slot.position);
            self.bytes -= slot.bytes.len() + ENTRY_OVERHEAD;
        }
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
        let kept_longer = LoginEntry {
            kept_until: Timestamp(200_000),
            ..entry(9, 0, 6)
        };
        table.put(kept_longer, later);
        assert_eq!(table.count(), 1);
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
