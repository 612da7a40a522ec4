//! The changes of one command. They become part of its run of log entries, or are rolled back if the command is refused.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portcullis_model::auth::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::fork::Fork;
use super::view::View;
use super::{key, value};
use crate::error::StoreError;
use crate::operators::records::OperatorRecord;
use crate::writes::entry::{Envelope, WriteOptions};
use crate::writes::reply::Refusal;

/// A fork takes the changes of a command in pieces of this many.
const PIECE: usize = if cfg!(test) { 4 } else { 20_000 };

/// The new value of a record; `None` deletes it.
type NewValue = Option<Vec<u8>>;

/// Changes by key. Sorted, because nothing may depend on the order of a hash map.
pub(crate) type Changes = BTreeMap<Vec<u8>, NewValue>;

/// Why a command has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    /// The caller gets the reason.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The node stops.
    #[error(transparent)]
    Store(#[from] StoreError),
}

pub(crate) struct Transaction<'a> {
    /// Raft index. It becomes the revision of the records that the command writes.
    pub index: u64,
    /// When the command was proposed.
    pub at: Timestamp,
    /// The time is certain enough to delete what has expired.
    pub deletes_expired: bool,
    pub options: &'a WriteOptions,
    /// The revision that the options expect, or the running step of a configuration.
    pub if_revision: Option<u64>,
    /// The cluster version before the command. It decides the format of the records that the command writes.
    pub version: u32,
    /// The state before the run.
    view: &'a View,
    /// This is set if `view` belongs to a fork.
    pub fork: Option<&'a Fork>,
    /// The changes of the run so far, this command's included.
    changes: &'a mut Changes,
    /// What this command has replaced in `changes`.
    replaced: Vec<(Vec<u8>, Option<NewValue>)>,
}

impl<'a> Transaction<'a> {
    pub(crate) fn new(
        view: &'a View,
        changes: &'a mut Changes,
        index: u64,
        envelope: &'a Envelope,
    ) -> Result<Self, StoreError> {
        let mut tx = Self {
            version: 1,
            index,
            at: envelope.at,
            deletes_expired: !envelope.has_doubtful_time,
            options: &envelope.options,
            if_revision: envelope.options.if_revision,
            view,
            fork: None,
            changes,
            replaced: Vec::new(),
        };
        tx.version = tx.get(&[key::CLUSTER_VERSION])?.unwrap_or(1);
        Ok(tx)
    }

    /// The name that records store for the author of the command.
    pub(crate) fn author(&self) -> &'a str {
        self.options.by.name()
    }

    /// Tells brokers that the rights of some clients can depend on what this command has written.
    pub(crate) fn record_changed_rights(&self) {
        for (key, _) in &self.replaced {
            self.view.rights_changes.record(key, self.index);
        }
    }

    /// Tells brokers that the rights of each client can have changed, whatever this command has written.
    pub(crate) fn record_change_of_all_rights(&self) {
        self.view.rights_changes.record_all(self.index);
    }

    /// The keys of the records that this command has written or deleted so far.
    pub(crate) fn written_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.replaced.iter().map(|(key, _)| key.as_slice())
    }

    /// Hands the changes so far to the fork, if they are many. They are then beyond a rollback, so a refusal must drop the fork.
    pub(crate) fn end_piece(&mut self) -> Result<(), StoreError> {
        if let Some(fork) = self.fork
            && self.replaced.len() >= PIECE
        {
            self.record_changed_rights();
            self.replaced.clear();
            fork.take(&std::mem::take(self.changes))?;
        }
        Ok(())
    }

    pub(crate) fn rollback(&mut self) {
        for (key, before) in self.replaced.drain(..).rev() {
            match before {
                Some(change) => self.changes.insert(key, change),
                None => self.changes.remove(&key),
            };
        }
    }

    /// Refuses the command if the caller expects another revision of the record.
    pub(crate) fn check_revision(&self, kind: &str, name: &str, actual: u64) -> Result<(), Refusal> {
        match self.if_revision {
            Some(expected) if expected != actual => Err(Refusal::revision_mismatch(kind, name, expected, actual)),
            _ => Ok(()),
        }
    }

    /// Calls `read` with the bytes of a record, or with `None` if it does not exist.
    pub(crate) fn read<T>(&self, key: &[u8], read: impl FnOnce(Option<&[u8]>) -> T) -> T {
        match self.changes.get(key) {
            Some(changed) => read(changed.as_deref()),
            None => self.view.read(key, read),
        }
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, StoreError> {
        self.read(key, |bytes| bytes.map(value::decode).transpose())
    }

    /// A record as it was before this command.
    pub(crate) fn get_before<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, StoreError> {
        let decode = |bytes: Option<&[u8]>| bytes.map(value::decode).transpose();
        match self.replaced.iter().find(|(written, _)| written == key) {
            Some((_, Some(earlier_in_run))) => decode(earlier_in_run.as_deref()),
            Some((_, None)) => self.view.read(key, decode),
            None => self.get(key),
        }
    }

    /// An API key. Each command reads that of its author, so it is decoded only if the run has changed it.
    pub(crate) fn operator(&self, id: &str) -> Result<Option<Arc<OperatorRecord>>, StoreError> {
        match self.changes.get(&key::operator(id)) {
            Some(changed) => changed.as_deref().map(value::decode).transpose(),
            None => Ok(self.view.decoded.load().operators.get(id).cloned()),
        }
    }

    /// The highest number in a table that only grows at its end; 0 if it is empty.
    pub(crate) fn last_number(&self, table: u8) -> u64 {
        let changed = self.changes.range(vec![table]..vec![table + 1]).next_back();
        changed
            .and_then(|(key, _)| key::number(key))
            .unwrap_or(0)
            .max(self.view.last_number(table))
    }

    /// A record that the command needs.
    pub(crate) fn require<T: DeserializeOwned>(&self, kind: &str, name: &str, key: &[u8]) -> Result<T, ApplyError> {
        Ok(self.get(key)?.ok_or_else(|| Refusal::not_found(kind, name))?)
    }

    pub(crate) fn exists(&self, key: &[u8]) -> bool {
        self.read(key, |bytes| bytes.is_some())
    }

    /// The keys of all records with this prefix, in order.
    pub(crate) fn keys_with(&self, prefix: &[u8]) -> Result<BTreeSet<Vec<u8>>, StoreError> {
        let mut keys: BTreeSet<_> = self.view.keys_with(prefix)?.into_iter().collect();
        let changed = self.changes.range(prefix.to_vec()..);
        for (key, new) in changed.take_while(|(key, _)| key.starts_with(prefix)) {
            if new.is_some() {
                keys.insert(key.clone());
            } else {
                keys.remove(key);
            }
        }
        Ok(keys)
    }

    /// All records of a table with their keys, in order.
    pub(crate) fn list<T: DeserializeOwned>(&self, table: u8) -> Result<Vec<(Vec<u8>, T)>, StoreError> {
        let keys = self.keys_with(&[table])?.into_iter();
        let records = keys.map(|key| Ok(self.get(&key)?.map(|record| (key, record))));
        records.filter_map(Result::transpose).collect()
    }

    /// Writes a record. If it is too large for the database, the refusal blames `field`.
    pub(crate) fn put<T: Serialize>(&mut self, field: &str, key: Vec<u8>, record: &T) -> Result<(), ApplyError> {
        let bytes = value::encode_for(self.version, record)?;
        let limit = if key::is_user(&key) {
            value::max_user_bytes(self.version)
        } else {
            value::max_bytes(self.version)
        };
        if bytes.len() > limit {
            let why = format!("makes the record {} bytes long, the limit is {limit}", bytes.len());
            return Err(Refusal::invalid(field, why).into());
        }
        self.set(key, Some(bytes));
        Ok(())
    }

    pub(crate) fn remove(&mut self, key: Vec<u8>) {
        self.set(key, None);
    }

    /// Writes an encoded record of any size, or deletes it.
    pub(crate) fn set(&mut self, key: Vec<u8>, new: NewValue) {
        let before = self.changes.insert(key.clone(), new);
        self.replaced.push((key, before));
    }
}
