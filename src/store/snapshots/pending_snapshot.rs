//! A snapshot that is being written: the state at one index, while later entries are applied. It shares the unchanged blocks with
//! the present state.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Weak};

use super::snapshot_file::{SnapshotHeader, SnapshotWriter};
use crate::disk::Disk;
use crate::error::StoreError;
use crate::state::blocks::Tables;
use crate::state::database::Database;
use crate::state::view::{AppliedState, View};

/// The database and the free space are checked after this many bytes of records.
const BYTES_AT_A_TIME: usize = 256 << 10;

/// The state at one index, to be written to a file.
pub struct PendingSnapshot {
    applied: Arc<AppliedState>,
    tables: Tables,
    records: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Writing ends when the database is closed.
    database: Arc<Database>,
    disk: Option<Disk>,
}

impl PendingSnapshot {
    /// Must be called with the lock of the writer. `disk`: writing fails before it takes the space that this disk needs for other files.
    pub(crate) fn new(view: &View, disk: Option<Disk>) -> Self {
        Self {
            applied: Arc::new(AppliedState::clone(&view.applied.load())),
            tables: view.blocks.copy(),
            records: view.records().clone(),
            database: Arc::clone(&view.database),
            disk,
        }
    }

    /// Returns a reference that is valid for as long as this snapshot exists.
    pub(crate) fn token(&self) -> Weak<AppliedState> {
        Arc::downgrade(&self.applied)
    }

    pub fn applied(&self) -> &AppliedState {
        &self.applied
    }

    /// Writes the file durably. Removes it after an error. Blocking.
    pub fn write(self, path: &Path, cluster_id: &str) -> Result<(), StoreError> {
        let header = SnapshotHeader {
            cluster_id: cluster_id.to_owned(),
            applied: self.applied().clone(),
        };
        let mut writer = SnapshotWriter::create(path, &header)?;
        let in_blocks = self.tables.iter().flat_map(|(prefix, table)| {
            let records = table.records();
            records.map(move |(name, value)| (&**prefix, name, value))
        });
        let others = self.records.iter().map(|(key, value)| (&[][..], &**key, &**value));
        let mut key = Vec::new();
        let mut unchecked_bytes = BYTES_AT_A_TIME;
        for (prefix, name, value) in in_blocks.chain(others) {
            if unchecked_bytes >= BYTES_AT_A_TIME {
                unchecked_bytes = 0;
                self.database.check_open()?;
                check_space(self.disk.as_ref())?;
            }
            key.clear();
            key.extend_from_slice(prefix);
            key.extend_from_slice(name);
            writer.add(&key, value)?;
            unchecked_bytes += key.len() + value.len();
        }
        writer.finish()
    }
}

/// Fails if a snapshot must not take more space.
pub(crate) fn check_space(disk: Option<&Disk>) -> Result<(), StoreError> {
    disk.map_or(Ok(()), |disk| disk.check_snapshot_space(0))
        .map_err(StoreError::io("write a snapshot"))
}
