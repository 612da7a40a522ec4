//! The large tables, in memory as in sled: several neighbours share one value, a block. That saves memory, and sled's cost grows with
//! the number of values.
//!
//! A block holds the records from its own key up to the key of the next block. They all have the same [`key::block_prefix`], which is
//! also the key of their first block. Its value is a list of names and records in format 1; a name is the key without that prefix.
//!
//! The blocks of a snapshot stay in sled until the old state is freed, so that memory never holds two states.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::iter::Peekable;
use std::ops::Bound;
use std::sync::Arc;

use parking_lot::RwLock;
use serde_bytes::Bytes;
use sled::IVec;

use super::database::{Database, Writes};
use super::{key, value};
use crate::error::StoreError;

/// A block with more bytes is split into pieces.
const MAX_BLOCK: usize = 2 << 10;
/// The size of a piece. Half a dozen users in a block load four times as fast as single ones; more would make changes slower.
const PIECE: usize = 1 << 10;
const CACHE_LINE: usize = 64;

/// A key with its value.
pub(crate) type KeyValue = (Vec<u8>, Vec<u8>);

/// A key with its new value; `None` deletes it.
pub(crate) type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// The part of a record's key behind the block's prefix, and the value.
type NameAndValue<'a> = (&'a [u8], &'a [u8]);

/// The name at which a block begins, ordered like its bytes. Most comparisons need only the number, which is in the tree itself.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct BlockStart {
    /// The two halves of the first 16 bytes, filled with zeros.
    head_high: u64,
    head_low: u64,
    tail: Option<Box<[u8]>>,
    head_length: u8,
}

impl BlockStart {
    fn new(name: &[u8]) -> Self {
        let mut filled = [0; size_of::<u128>()];
        let (head, tail) = name.split_at(name.len().min(filled.len()));
        let (start, _zeros) = filled.split_at_mut(head.len());
        start.copy_from_slice(head);
        let number = u128::from_be_bytes(filled);
        Self {
            head_high: (number >> 64) as u64,
            head_low: number as u64,
            tail: (!tail.is_empty()).then(|| tail.into()),
            head_length: head.len() as u8,
        }
    }

    /// The name behind a prefix.
    fn key(&self, prefix: &[u8]) -> Vec<u8> {
        let filled = ((u128::from(self.head_high) << 64) | u128::from(self.head_low)).to_be_bytes();
        let (head, _zeros) = filled.split_at(self.head_length.into());
        [prefix, head, self.tail.as_deref().unwrap_or_default()].concat()
    }
}

/// The records that share a prefix.
#[derive(Clone, Default)]
pub(crate) struct BlockTable {
    /// Each block is found by the name at which it begins. An empty value stands for a block that only sled has.
    blocks: BTreeMap<BlockStart, IVec>,
    records: u64,
}

impl BlockTable {
    /// The block that a name belongs in, with the name at which it begins.
    fn block_at(&self, name: &[u8]) -> Option<(&BlockStart, &IVec)> {
        self.blocks.range(..=BlockStart::new(name)).next_back()
    }

    /// Where the block after that of a name begins.
    fn end_of(&self, name: &[u8]) -> Option<Vec<u8>> {
        let behind = (Bound::Excluded(BlockStart::new(name)), Bound::Unbounded);
        self.blocks.range(behind).next().map(|(begin, _)| begin.key(&[]))
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = NameAndValue<'_>> {
        self.blocks.values().flat_map(|block| records_of(block))
    }
}

/// The block that a name belongs in. A name before all blocks gets an empty one.
#[derive(Default)]
struct FoundBlock {
    begin: BlockStart,
    block: IVec,
    /// The name at which the next block begins.
    end: Option<Vec<u8>>,
}

/// Tables by their prefix. A copy shares the blocks.
pub(crate) type Tables = BTreeMap<Box<[u8]>, BlockTable>;

/// All large tables. Only one thread may change them.
pub(crate) struct BlockTables {
    tables: RwLock<Tables>,
    database: Arc<Database>,
}

impl Clone for BlockTables {
    fn clone(&self) -> Self {
        Self {
            tables: RwLock::new(self.copy()),
            database: Arc::clone(&self.database),
        }
    }
}

impl BlockTables {
    pub(crate) fn new(database: Arc<Database>) -> Self {
        Self {
            tables: RwLock::default(),
            database,
        }
    }

    /// Writes to sled, and frees the memory of the written blocks.
    pub(crate) fn move_to_disk(&self, writes: Writes) -> Result<(), StoreError> {
        self.database.write(writes.iter().cloned())?;
        for (key, _) in writes {
            self.set_block(&key, IVec::default());
        }
        Ok(())
    }

    /// Undoes [`Self::move_to_disk`]. Must be called before an entry is applied or a copy is made.
    pub(crate) fn read_from_disk(&self) -> Result<(), StoreError> {
        self.database.read(|sled| {
            for item in sled.iter() {
                let (key, value) = item?;
                self.set_block(&key, value);
            }
            Ok(())
        })?;
        let tables = self.tables.read();
        let mut blocks = tables.values().flat_map(|table| table.blocks.values());
        if blocks.any(|block| block.is_empty()) {
            return Err(missing_block());
        }
        Ok(())
    }

    /// Does nothing if `key` is not that of a block.
    fn set_block(&self, key: &[u8], value: IVec) {
        if let Some(prefix) = key::block_prefix(key)
            && let Some(table) = self.tables.write().get_mut(prefix)
            && let Some(block) = table.blocks.get_mut(&BlockStart::new(name_in(prefix, key)))
        {
            *block = value;
        }
    }

    /// The bytes of a block, from memory or else from sled.
    #[expect(
        clippy::panic,
        reason = "the request must fail, because a record that seems missing could allow a login"
    )]
    fn content<'a>(&self, prefix: &[u8], begin: &BlockStart, block: &'a IVec) -> Cow<'a, IVec> {
        if !block.is_empty() {
            return Cow::Borrowed(block);
        }
        match self
            .database
            .read(|sled| sled.get(begin.key(prefix))?.ok_or_else(missing_block))
        {
            Ok(stored) => Cow::Owned(stored),
            Err(error) => panic!("{error}"),
        }
    }

    /// Adds a block that sled has stored, and shows its records to `visit`.
    pub(crate) fn load(
        &mut self,
        prefix: &[u8],
        begin: &[u8],
        block: IVec,
        mut visit: impl FnMut(&[u8], &[u8]),
    ) -> Result<(), StoreError> {
        let mut key = prefix.to_vec();
        let count = value::decode_frame::<Vec<NameAndValue<'_>>>(&block)?.len();
        for (name, record) in records_of(&block) {
            key.truncate(prefix.len());
            key.extend_from_slice(name);
            visit(&key, record);
        }
        let tables = self.tables.get_mut();
        let table = tables.entry(prefix.into()).or_default();
        table.records += count as u64;
        table.blocks.insert(BlockStart::new(name_in(prefix, begin)), block);
        Ok(())
    }

    /// Calls `read` with the bytes of a record, or with `None` if it does not exist.
    pub(crate) fn read<T>(&self, prefix: &[u8], key: &[u8], read: impl FnOnce(Option<&[u8]>) -> T) -> T {
        let tables = self.tables.read();
        let name = name_in(prefix, key);
        let block = tables.get(prefix).and_then(|table| table.block_at(name));
        let block = block.map(|(begin, block)| self.content(prefix, begin, block));
        let found = block.as_deref().and_then(|block| {
            prefetch(block);
            records_of(block).find(|(other, _)| *other == name)
        });
        read(found.map(|(_, record)| record))
    }

    /// Makes the next changes that belong in one block. They are sorted by key. Adds what sled must store to `writes`, and shows each
    /// change with the old value to `visit`.
    pub(crate) fn change_block<'a>(
        &self,
        prefix: &[u8],
        changes: &mut Peekable<impl Iterator<Item = Change<'a>>>,
        writes: &mut Writes,
        mut visit: impl FnMut(Change<'_>, Option<&[u8]>),
    ) -> Result<(), StoreError> {
        let Some(&(first, _)) = changes.peek() else {
            return Ok(());
        };
        // The new blocks are built without a lock, so that logins go on.
        let FoundBlock { begin, block: old, end } = self.find_block(prefix, name_in(prefix, first));
        let is_inside = |key: &[u8]| {
            let name = key.strip_prefix(prefix);
            name.is_some_and(|name| end.as_ref().is_none_or(|end| name < end.as_slice()))
        };
        let mut old_records = records_of(&old).peekable();
        let mut records = Vec::new();
        let mut growth = 0;
        while let Some((key, new)) = changes.next_if(|(key, _)| is_inside(key)) {
            let name = name_in(prefix, key);
            records.extend(std::iter::from_fn(|| old_records.next_if(|(other, _)| *other < name)));
            let replaced = old_records.next_if(|(other, _)| *other == name);
            visit((key, new), replaced.map(|(_, record)| record));
            growth += i64::from(new.is_some()) - i64::from(replaced.is_some());
            records.extend(new.map(|record| (name, record)));
        }
        records.extend(old_records);

        let blocks = split(&begin, &records)?;
        if blocks.is_empty() {
            writes.push((begin.key(prefix), None));
        }
        let stored = |(begin, block): &(BlockStart, IVec)| (begin.key(prefix), Some(block.clone()));
        writes.extend(blocks.iter().map(stored));

        let mut tables = self.tables.write();
        let table = tables.entry(prefix.into()).or_default();
        table.records = table.records.saturating_add_signed(growth);
        if blocks.is_empty() {
            table.blocks.remove(&begin);
        }
        table.blocks.extend(blocks);
        if table.blocks.is_empty() {
            tables.remove(prefix);
        }
        Ok(())
    }

    fn find_block(&self, prefix: &[u8], name: &[u8]) -> FoundBlock {
        let tables = self.tables.read();
        let Some(table) = tables.get(prefix) else {
            return FoundBlock::default();
        };
        let end = table.end_of(name);
        match table.block_at(name) {
            Some((begin, block)) => FoundBlock {
                begin: begin.clone(),
                block: self.content(prefix, begin, block).into_owned(),
                end,
            },
            None => FoundBlock {
                end,
                ..FoundBlock::default()
            },
        }
    }

    /// The records of a table in order, beginning with the key `from`. Other writes can happen between two steps of the iterator, but a
    /// record that exists all the time is returned exactly once.
    pub(crate) fn records_from<'a>(
        &'a self,
        prefix: &'a [u8],
        from: &[u8],
    ) -> impl Iterator<Item = KeyValue> + use<'a> {
        let mut next = match from.strip_prefix(prefix) {
            Some(name) => Some(name.to_vec()),
            None if from < prefix => Some(Vec::new()),
            None => None,
        };
        let blocks = std::iter::from_fn(move || {
            let from = next.take()?;
            let tables = self.tables.read();
            let table = tables.get(prefix)?;
            next = table.end_of(&from);
            let block = table
                .block_at(&from)
                .map(|(begin, block)| self.content(prefix, begin, block).into_owned())
                .unwrap_or_default();
            drop(tables);
            let records = records_of(&block).filter(|(name, _)| *name >= from.as_slice());
            let records = records.map(|(name, record)| ([prefix, name].concat(), record.to_vec()));
            Some(records.collect::<Vec<_>>())
        });
        blocks.flatten()
    }

    pub(crate) fn last_key(&self, prefix: &[u8]) -> Option<Vec<u8>> {
        let tables = self.tables.read();
        let (begin, block) = tables.get(prefix)?.blocks.last_key_value()?;
        let last_block = self.content(prefix, begin, block);
        let (name, _) = records_of(&last_block).last()?;
        Some([prefix, name].concat())
    }

    /// The number of records whose table has a prefix that begins with `start`.
    pub(crate) fn count(&self, start: &[u8]) -> u64 {
        let tables = self.tables.read();
        let later = tables.range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
        let tables = later.take_while(|(prefix, _)| prefix.starts_with(start));
        tables.map(|(_, table)| table.records).sum()
    }

    /// The prefixes that begin with `start`, with the number of their records.
    pub(crate) fn prefixes(&self, start: &[u8], limit: usize) -> Vec<(Vec<u8>, u64)> {
        let tables = self.tables.read();
        let later = tables.range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
        let found = later.take_while(|(prefix, _)| prefix.starts_with(start)).take(limit);
        found.map(|(prefix, table)| (prefix.to_vec(), table.records)).collect()
    }

    /// Whether a table has a prefix that begins with `start`.
    pub(crate) fn has_table(&self, start: &[u8]) -> bool {
        let tables = self.tables.read();
        let mut later = tables.range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
        later.next().is_some_and(|(prefix, _)| prefix.starts_with(start))
    }

    /// A copy takes about 20 ms for a million users.
    pub(crate) fn copy(&self) -> Tables {
        self.tables.read().clone()
    }
}

fn missing_block() -> StoreError {
    StoreError::damaged("database", "a block is missing")
}

fn name_in<'k>(prefix: &[u8], key: &'k [u8]) -> &'k [u8] {
    key.get(prefix.len()..).unwrap_or_default()
}

/// The blocks for these records, with the names at which they begin.
fn split(begin: &BlockStart, records: &[NameAndValue<'_>]) -> Result<Vec<(BlockStart, IVec)>, StoreError> {
    let size: usize = records.iter().map(|(name, value)| name.len() + value.len()).sum();
    let limit = if size > MAX_BLOCK {
        size / size.div_ceil(PIECE)
    } else {
        usize::MAX
    };
    let mut blocks = Vec::new();
    let mut begin = begin.clone();
    let mut piece = Vec::new();
    let mut length = 0;
    // One buffer for all pieces, which is large enough for each.
    let mut buffer = Vec::with_capacity(2 * MAX_BLOCK);
    let mut encode = |piece: &[(&Bytes, &Bytes)]| {
        buffer = value::encode_into(std::mem::take(&mut buffer), &piece)?;
        Ok::<_, StoreError>(IVec::from(buffer.as_slice()))
    };
    for &(name, value) in records {
        if length >= limit {
            blocks.push((std::mem::replace(&mut begin, BlockStart::new(name)), encode(&piece)?));
            piece.clear();
            length = 0;
        }
        length += name.len() + value.len();
        // Without `Bytes`, serde would copy each byte on its own.
        piece.push((Bytes::new(name), Bytes::new(value)));
    }
    if !piece.is_empty() {
        blocks.push((begin, encode(&piece)?));
    }
    Ok(blocks)
}

/// Lets the processor load all cache lines of a block at once. A search would wait for them one after the other.
fn prefetch(block: &[u8]) {
    let lines = block.iter().take(MAX_BLOCK).step_by(CACHE_LINE);
    std::hint::black_box(lines.fold(0, |sum, byte| sum ^ byte));
}

/// Reads a block without allocating. Blocks are checked when they are loaded.
fn records_of(block: &[u8]) -> impl Iterator<Item = NameAndValue<'_>> {
    // The head of a block is its format and the number of its records.
    let after_head = postcard::take_from_bytes::<(u8, usize)>(block);
    let mut rest = after_head.map(|(_, rest)| rest).unwrap_or_default();
    std::iter::from_fn(move || {
        let record;
        (record, rest) = postcard::take_from_bytes(rest).ok()?;
        Some(record)
    })
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;

    use super::BlockStart;

    proptest::proptest! {
        #[test]
        fn the_starts_of_blocks_are_ordered_like_their_names(
            common in vec(0..2_u8, 0..20), one in vec(0..2_u8, 0..4), other in vec(0..2_u8, 0..4),
        ) {
            let [one, other] = [one, other].map(|end| [common.clone(), end].concat());
            assert_eq!(BlockStart::new(&one).cmp(&BlockStart::new(&other)), one.cmp(&other));
            assert_eq!(BlockStart::new(&one).key(&[]), one);
        }
    }
}
