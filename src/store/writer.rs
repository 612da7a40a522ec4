//! The only way to change the state: opens its database or builds a new one, and applies runs of log entries.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::{Arc, Weak};

use super::command::{CommittedEntry, Outcome, Payload};
use super::data_dir::{self, DataDir};
use super::database::Database;
use super::error::StoreError;
use super::pending_snapshot::{OldValues, PendingSnapshot, check_space};
use super::requests::RequestIndex;
use super::snapshot_file::SnapshotReader;
use super::transaction::Changes;
use super::view::{AppliedState, UserIndex, View};
use super::{apply, blocks, key, value};
use crate::disk::Disk;

pub(super) struct Writer {
    pub view: Arc<View>,
    incarnation: u64,
    requests: RequestIndex,
    /// Of the snapshot that is being written, if any.
    old_values: Weak<OldValues>,
    /// A run has failed half-way, so memory and database can differ. Nothing more is applied.
    has_failed: bool,
}

impl Writer {
    /// Opens the current database. If it is damaged or ends before the snapshot, builds a new one and also returns the reason.
    pub(super) fn open(dir: &DataDir, snapshot: Option<&Path>) -> Result<(Self, Option<String>), StoreError> {
        let is_new = dir.is_new()? && snapshot.is_none();
        let snapshot = snapshot.map(SnapshotReader::open).transpose()?;
        let mut damage = None;
        if !is_new {
            let index = snapshot.as_ref().map_or(0, |snapshot| snapshot.header.applied.index);
            match Self::open_current(dir, index) {
                Ok(writer) => {
                    dir.delete_others()?;
                    return Ok((writer, None));
                }
                Err(error) if error.is_damage() => damage = Some(error.to_string()),
                Err(error) => return Err(error),
            }
            tracing::warn!(damage, from_snapshot = snapshot.is_some(), "rebuilding the store");
        }
        let writer = Self::build(dir, snapshot, None)?;
        writer.make_current(dir)?;
        dir.delete_others()?;
        Ok((writer, damage))
    }

    /// `snapshot_index`: the log before it may be gone, so an older state is useless.
    fn open_current(dir: &DataDir, snapshot_index: u64) -> Result<Self, StoreError> {
        let damaged = |why: String| StoreError::damaged("database", why);
        let marker = dir.take_clean_marker()?;
        let folder = dir.current().ok_or_else(|| damaged("it is missing".into()))?;
        let database = Database::open(folder, dir.cache_bytes)?;
        let loaded = catch_unwind(AssertUnwindSafe(|| Self::load(database, dir.incarnation)));
        let writer = loaded.map_err(|_| damaged("sled panicked while reading it".into()))??;
        if marker.is_some_and(|marker| writer.meta().ok() != Some(marker)) {
            return Err(damaged("it has lost what was written before the last shutdown".into()));
        }
        let index = writer.view.applied.load().index;
        if index < snapshot_index {
            let why = format!("it ends at entry {index}, the snapshot at {snapshot_index}");
            return Err(damaged(why));
        }
        Ok(writer)
    }

    /// Fills a new database with a snapshot, or with the empty state, durably. It is deleted when it is dropped, unless it becomes the
    /// current one.
    pub(super) fn build(
        dir: &DataDir,
        snapshot: Option<SnapshotReader>,
        disk: Option<&Disk>,
    ) -> Result<Self, StoreError> {
        let database = Database::open(dir.next()?, dir.cache_bytes)?;
        database.set_temporary(true);
        let mut applied = AppliedState::default();
        if let Some(mut snapshot) = snapshot {
            applied = snapshot.header.applied.clone();
            loop {
                check_space(disk)?;
                let records = snapshot.next_batch()?;
                if records.is_empty() {
                    break;
                }
                database.write(database.read(|db| blocks::to_blocks(db, &records))?)?;
            }
        }
        let meta = write_meta(dir.incarnation, &applied)?;
        database.write(Changes::from([(vec![key::META], Some(meta))]))?;
        database.sync()?;
        data_dir::sync_folder(database.folder())?;
        Self::load(database, dir.incarnation)
    }

    pub(super) fn make_current(&self, dir: &DataDir) -> Result<(), StoreError> {
        let database = &self.view.database;
        dir.set_current(database.folder())?;
        database.set_temporary(false);
        Ok(())
    }

    /// Reads the whole database. An error means that it is damaged, or belongs to another incarnation of this node.
    fn load(database: Database, incarnation: u64) -> Result<Self, StoreError> {
        let (users, mut records, mut found) = (UserIndex::new(), BTreeMap::new(), AppliedState::default());
        let mut meta = None;
        database.read(|db| {
            for item in db.iter() {
                let (key, value) = item?;
                if key.first() == Some(&key::META) {
                    meta = Some(read_meta(&value)?);
                    continue;
                }
                for (key, record) in blocks::records_in(&key, &value)? {
                    found.rehash(&key, None, Some(&record));
                    if key.first() == Some(&key::USERS) {
                        users.set(&key, Some(record));
                    } else {
                        records.insert(key, record);
                    }
                }
            }
            Ok(())
        })?;
        let damaged = |why| StoreError::damaged("database", why);
        let (owner, applied) = meta.ok_or_else(|| damaged("the applied index is missing"))?;
        if owner != incarnation {
            return Err(damaged("it belongs to another incarnation of this node"));
        }
        if applied.state_hash != found.state_hash {
            return Err(damaged("the checksum of its records is wrong"));
        }
        let view = View::new(database, users, records, applied)?;
        Ok(Self {
            requests: RequestIndex::load(&view)?,
            view: Arc::new(view),
            incarnation,
            old_values: Weak::new(),
            has_failed: false,
        })
    }

    /// Applies a run of entries: to the database in one batch, then to memory. Returns the outcome of each entry, and whether an
    /// authenticator or a chain changed.
    pub(super) fn apply(&mut self, entries: &[CommittedEntry]) -> Result<(Vec<Outcome>, bool), StoreError> {
        if std::mem::replace(&mut self.has_failed, true) {
            return Err(StoreError::damaged("state", "an earlier run of entries has failed"));
        }
        let mut applied = AppliedState::clone(&self.view.applied.load());
        let (mut changes, mut outcomes) = (Changes::new(), Vec::with_capacity(entries.len()));
        for entry in entries {
            if !applied.position.is_empty() && entry.index <= applied.index {
                let why = format!("entry {} was already applied", entry.index);
                return Err(StoreError::damaged("log", why));
            }
            outcomes.push(apply::entry(&self.view, &mut changes, &mut self.requests, entry)?);
            applied.index = entry.index;
            applied.position = entry.position.clone();
            if let Payload::Membership(membership) = &entry.payload {
                applied.membership = membership.clone();
            }
        }
        for (key, new) in &changes {
            self.view.read(key, |old| applied.rehash(key, old, new.as_deref()));
        }
        self.write(&changes, &applied)?;
        let authenticators_changed = self.view.update(changes, applied)?;
        self.has_failed = false;
        Ok((outcomes, authenticators_changed))
    }

    fn write(&self, changes: &Changes, applied: &AppliedState) -> Result<(), StoreError> {
        let database = &self.view.database;
        let mut writes = database.read(|db| blocks::to_blocks(db, changes))?;
        if let Some(old_values) = self.old_values.upgrade() {
            old_values.save(database, &writes)?;
        }
        writes.insert(vec![key::META], Some(write_meta(self.incarnation, applied)?));
        database.write(writes)
    }

    /// Begins a snapshot of the present state. `None` while another one is being written.
    pub(super) fn begin_snapshot(&mut self, disk: Option<Disk>) -> Option<PendingSnapshot> {
        if self.has_failed || self.old_values.strong_count() > 0 {
            return None;
        }
        let applied = AppliedState::clone(&self.view.applied.load());
        let snapshot = PendingSnapshot::new(applied, Arc::clone(&self.view.database), disk);
        self.old_values = Arc::downgrade(snapshot.old_values());
        Some(snapshot)
    }

    /// Identifies the present content of the database.
    pub(super) fn meta(&self) -> Result<Vec<u8>, StoreError> {
        write_meta(self.incarnation, &self.view.applied.load())
    }
}

/// The record that no other checksum covers has its own.
fn write_meta(incarnation: u64, applied: &AppliedState) -> Result<Vec<u8>, StoreError> {
    let mut bytes = value::encode(&(incarnation, applied))?;
    let checksum = crc32fast::hash(&bytes);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    Ok(bytes)
}

fn read_meta(bytes: &[u8]) -> Result<(u64, AppliedState), StoreError> {
    match bytes.split_last_chunk::<4>() {
        Some((body, checksum)) if crc32fast::hash(body) == u32::from_le_bytes(*checksum) => value::decode(body),
        _ => Err(StoreError::damaged("applied index", "its checksum is wrong")),
    }
}
