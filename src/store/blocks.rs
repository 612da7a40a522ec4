//! How the large tables are stored in sled: several neighbours share one value, a block, because sled's cost grows with the number
//! of values.
//!
//! A block holds the records from its own key up to the key of the next block. They all have the same [`key::block_prefix`], which is
//! also the key of their first block.

use std::collections::BTreeMap;
use std::ops::Bound;

use serde_bytes::Bytes;
use sled::{Db, IVec};

use super::database::Database;
use super::error::StoreError;
use super::transaction::Changes;
use super::{key, value};

/// A larger block is split into pieces …
const MAX_BLOCK: usize = 2 << 10;
/// … of about this size. Half a dozen users in a block load four times as fast as single ones; more would make changes slower.
const PIECE: usize = 1 << 10;

/// Users read at a time. Writes wait for it, so it takes about a millisecond.
const USERS_AT_A_TIME: usize = 500;

/// A key with its value.
pub(super) type KeyValue = (Vec<u8>, Vec<u8>);

/// The changes of the blocks that contain the changed records. Other records are not in blocks.
pub(super) fn to_blocks(db: &Db, changes: &Changes) -> Result<Changes, StoreError> {
    let mut writes = Changes::new();
    let mut changes = changes.iter().peekable();
    while let Some(&(key, new)) = changes.peek() {
        let Some(prefix) = key::block_prefix(key) else {
            writes.insert(key.clone(), new.clone());
            changes.next();
            continue;
        };
        let (begin, block) = match block_at(db, prefix, key)? {
            Some((begin, block)) => (begin, Some(block)),
            None => (prefix.into(), None),
        };
        let behind = (Bound::Excluded(begin.as_ref()), Bound::Unbounded);
        let end = db.range::<&[u8], _>(behind).keys().next().transpose()?;
        let stored = block.as_deref().map(names_and_values).transpose()?;
        let mut records: BTreeMap<_, _> = stored.unwrap_or_default().into_iter().collect();
        let is_inside = |key: &[u8]| key.starts_with(prefix) && end.as_ref().is_none_or(|end| key < end.as_ref());
        while let Some((key, new)) = changes.next_if(|(key, _)| is_inside(key)) {
            let name = key.get(prefix.len()..).unwrap_or_default();
            match new {
                Some(value) => records.insert(name, value),
                None => records.remove(name),
            };
        }
        write_block(prefix, &begin, &records, &mut writes)?;
    }
    Ok(writes)
}

fn write_block(
    prefix: &[u8],
    begin: &[u8],
    records: &BTreeMap<&[u8], &[u8]>,
    writes: &mut Changes,
) -> Result<(), StoreError> {
    let size: usize = records.iter().map(|(name, value)| name.len() + value.len()).sum();
    let limit = if size > MAX_BLOCK {
        size / size.div_ceil(PIECE)
    } else {
        usize::MAX
    };
    let (mut begin, mut piece, mut length) = (begin.to_vec(), Vec::new(), 0);
    for (&name, &value) in records {
        if length >= limit {
            let next = [prefix, name].concat();
            writes.insert(std::mem::replace(&mut begin, next), Some(value::encode(&piece)?));
            piece.clear();
            length = 0;
        }
        length += name.len() + value.len();
        // Without `Bytes`, serde would copy each byte on its own.
        piece.push((Bytes::new(name), Bytes::new(value)));
    }
    let last = (!piece.is_empty()).then(|| value::encode(&piece)).transpose()?;
    writes.insert(begin, last);
    Ok(())
}

/// The records in a value of sled, under their own keys and in order. A value that is no block is one record.
pub(super) fn records_in(key: &[u8], stored: &[u8]) -> Result<Vec<KeyValue>, StoreError> {
    let Some(prefix) = key::block_prefix(key) else {
        return Ok(vec![(key.to_vec(), stored.to_vec())]);
    };
    let records = names_and_values(stored)?.into_iter();
    Ok(records
        .map(|(name, value)| ([prefix, name].concat(), value.to_vec()))
        .collect())
}

/// The users of an authenticator, beginning with `from`. Other writes can happen between two steps of the iterator, but a user
/// that exists all the time is returned exactly once.
pub(super) fn users_from<'a>(
    database: &'a Database,
    owner: &'a [u8],
    from: Vec<u8>,
) -> impl Iterator<Item = Result<KeyValue, StoreError>> + 'a {
    let (mut next, mut ready) = (Some(from), Vec::new().into_iter());
    std::iter::from_fn(move || {
        if let Some(user) = ready.next() {
            return Some(Ok(user));
        }
        match read_users(database, owner, &next.take()?) {
            Ok(users) => {
                if users.len() >= USERS_AT_A_TIME {
                    // The smallest key behind the last one.
                    next = users.last().map(|(key, _)| [key.as_slice(), &[0]].concat());
                }
                ready = users.into_iter();
                ready.next().map(Ok)
            }
            Err(error) => Some(Err(error)),
        }
    })
}

fn read_users(database: &Database, owner: &[u8], from: &[u8]) -> Result<Vec<KeyValue>, StoreError> {
    database.read(|db| {
        let mut users = Vec::new();
        let begin = block_at(db, owner, from)?.map_or_else(|| from.into(), |(key, _)| key);
        for block in db.range(begin..) {
            let (key, block) = block?;
            if !key.starts_with(owner) || users.len() >= USERS_AT_A_TIME {
                break;
            }
            let inside = records_in(&key, &block)?.into_iter();
            users.extend(inside.filter(|(key, _)| key.as_slice() >= from));
        }
        Ok(users)
    })
}

/// The last block with this prefix that begins at or before a key.
fn block_at(db: &Db, prefix: &[u8], key: &[u8]) -> Result<Option<(IVec, IVec)>, StoreError> {
    let last = db.range(..=key).next_back().transpose()?;
    Ok(last.filter(|(begin, _)| begin.starts_with(prefix)))
}

/// The part of a record's key behind the block's prefix, and the value.
type NameAndValue<'a> = (&'a [u8], &'a [u8]);

fn names_and_values(block: &[u8]) -> Result<Vec<NameAndValue<'_>>, StoreError> {
    value::decode(block)
}
