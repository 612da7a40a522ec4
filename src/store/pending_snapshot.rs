//! A snapshot that is being written: the state at one index, while later entries are applied. Before a value changes, its old value
//! is saved for the snapshot.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use sled::IVec;

use super::blocks::{KeyValue, records_in};
use super::database::Database;
use super::error::StoreError;
use super::key;
use super::snapshot_file::{SnapshotHeader, SnapshotWriter};
use super::transaction::Changes;
use super::view::AppliedState;
use crate::disk::Disk;

/// Values read at a time. Writes wait for it, so it takes about a millisecond.
const VALUES_AT_A_TIME: usize = 200;

/// Old values of what has changed and was not yet read for the snapshot.
pub(super) struct OldValues(Mutex<Progress>);

struct Progress {
    /// `None`: the value did not exist.
    old: BTreeMap<Vec<u8>, Option<IVec>>,
    /// Where the next step begins; `None` after the last one.
    next: Option<Vec<u8>>,
}

impl OldValues {
    /// To be called before these changes are written to the database.
    pub(super) fn save(&self, database: &Database, changes: &Changes) -> Result<(), StoreError> {
        let mut progress = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Progress { old, next: Some(next) } = &mut *progress else {
            return Ok(());
        };
        let unread = changes.range(next.clone()..).map(|(key, _)| key);
        database.read(|db| {
            for key in unread {
                if !old.contains_key(key) {
                    old.insert(key.clone(), db.get(key)?);
                }
            }
            Ok(())
        })
    }

    /// The next records in the order of their keys; `None` at the end. The lock is held while the database is read, so each value is
    /// either still unchanged there, or among the old values.
    fn read(&self, database: &Database) -> Result<Option<Vec<KeyValue>>, StoreError> {
        let mut progress = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(from) = progress.next.take() else {
            return Ok(None);
        };
        let mut values = BTreeMap::new();
        database.read(|db| {
            for item in db.range(from..).take(VALUES_AT_A_TIME) {
                let (key, value) = item?;
                values.insert(key.to_vec(), Some(value));
            }
            Ok(())
        })?;
        let mut old = std::mem::take(&mut progress.old);
        if values.len() == VALUES_AT_A_TIME {
            // The smallest key behind the last one.
            let next = values.last_key_value().map(|(key, _)| [key.as_slice(), &[0]].concat());
            progress.old = next.as_ref().map(|next| old.split_off(next)).unwrap_or_default();
            progress.next = next;
        }
        drop(progress);
        values.extend(old);
        let mut records = Vec::new();
        for (key, value) in values {
            if let Some(value) = value {
                records.extend(records_in(&key, &value)?);
            }
        }
        Ok(Some(records))
    }
}

/// The state at one index, to be written to a file.
pub struct PendingSnapshot {
    applied: AppliedState,
    old_values: Arc<OldValues>,
    database: Arc<Database>,
    disk: Option<Disk>,
}

impl PendingSnapshot {
    /// `disk`: writing fails before it takes the space that this disk needs for other files.
    pub(super) fn new(applied: AppliedState, database: Arc<Database>, disk: Option<Disk>) -> Self {
        let progress = Progress {
            old: BTreeMap::new(),
            next: Some(Vec::new()),
        };
        Self {
            applied,
            old_values: Arc::new(OldValues(Mutex::new(progress))),
            database,
            disk,
        }
    }

    pub(super) fn old_values(&self) -> &Arc<OldValues> {
        &self.old_values
    }

    pub fn applied(&self) -> &AppliedState {
        &self.applied
    }

    /// Writes the file durably. Removes it after an error. Blocking.
    pub fn write(self, path: &Path, cluster_id: &str) -> Result<(), StoreError> {
        let header = SnapshotHeader {
            cluster_id: cluster_id.to_owned(),
            applied: self.applied,
        };
        let mut writer = SnapshotWriter::create(path, &header)?;
        while let Some(records) = self.old_values.read(&self.database)? {
            check_space(self.disk.as_ref())?;
            for (key, value) in records {
                // The header contains what the cluster shares of this record.
                if key != [key::META] {
                    writer.add(&key, &value)?;
                }
            }
        }
        writer.finish()
    }
}

/// Fails if a snapshot must not take more space.
pub(super) fn check_space(disk: Option<&Disk>) -> Result<(), StoreError> {
    disk.map_or(Ok(()), |disk| disk.check_snapshot_space(0))
        .map_err(StoreError::io("write a snapshot"))
}
