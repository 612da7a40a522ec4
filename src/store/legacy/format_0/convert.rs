//! Builds a state of today from a snapshot and a log of format 0.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use portcullis_model::auth::{ClusterKey, Timestamp};

use super::{log, snapshot};
use crate::encryption::cipher::{ClusterKeys, OpenKeys, WrappedKeys};
use crate::encryption::secrets::replace_secret;
use crate::error::StoreError;
use crate::handle::{Settings, Store};
use crate::snapshots::snapshot_file::{SnapshotHeader, SnapshotReader, SnapshotWriter};
use crate::state::transaction::Changes;
use crate::state::view::AppliedState;
use crate::state::{key, value};

/// Tables that only the replay of the log has needed or filled.
const DROPPED_TABLES: [u8; 4] = [key::REQUESTS, key::SESSIONS, key::CHANGES, key::HISTORY];

/// The state before its secrets are encrypted. Ciphertext is longer, so apply could refuse a command that it has accepted in format 0.
/// All methods block.
pub struct PlainState {
    pub store: Store,
    folder: PathBuf,
    settings: Settings,
}

impl PlainState {
    /// Starts from the newest of these snapshots that is intact, or else with nothing. The caller deletes `folder` afterwards.
    pub fn open(snapshots: &[PathBuf], folder: &Path, settings: &Settings) -> Result<Self, StoreError> {
        let mut header = snapshot::OldHeader::default();
        let mut records = Changes::new();
        for path in snapshots {
            match snapshot::read(path) {
                Ok((newer_header, newer_records)) if newer_header.index > header.index => {
                    header = newer_header;
                    records = newer_records;
                }
                Ok(_) | Err(StoreError::Damaged { .. }) => {}
                Err(error) => return Err(error),
            }
        }

        Ok(Self {
            store: new_store(&folder.join("plain"), header.index, header.position, &records, settings)?,
            folder: folder.to_owned(),
            settings: settings.clone(),
        })
    }

    /// Applies the next entries of the journal.
    pub fn apply(&self, entries: &[(u64, Bytes)]) -> Result<(), StoreError> {
        let entries = entries.iter().map(|(_, bytes)| log::convert(bytes));
        self.store.apply(&entries.collect::<Result<Vec<_>, _>>()?)?;
        Ok(())
    }

    /// Returns the same state with a key ring, and with encrypted secrets.
    pub fn encrypt(self, root: &ClusterKey, keys: &ClusterKeys, now: Timestamp) -> Result<Store, StoreError> {
        let failed = || StoreError::io("encrypt a record")(std::io::ErrorKind::InvalidData.into());
        let wrapped = WrappedKeys {
            version: 1,
            root_id: root.id(),
            rotated_at: now,
            has_old_records: false,
            ciphertext: keys.encrypt(root).ok_or_else(failed)?,
        };
        let mut records = Changes::from([(vec![key::KEY_RING], Some(value::encode(&wrapped)?))]);
        let keys = OpenKeys::new(wrapped, std::slice::from_ref(root)).ok_or_else(failed)?;
        let file = self.folder.join("replayed.snap");
        self.store.write_snapshot(&file, "")?;
        let mut plain = SnapshotReader::open(&file)?;
        while let batch = plain.next_batch()?
            && !batch.is_empty()
        {
            for (key, bytes) in batch.into_iter().filter_map(|(key, bytes)| Some((key, bytes?))) {
                let bytes = match key.first() {
                    Some(table) if DROPPED_TABLES.contains(table) => continue,
                    Some(&(key::USERS | key::AUTHENTICATORS | key::ACCOUNTS)) => {
                        replace_secret(1, &key, &bytes, |place, text| keys.encrypt(place, text)).ok_or_else(failed)?
                    }
                    _ => bytes,
                };
                records.insert(key, Some(bytes));
            }
        }
        let AppliedState { index, position, .. } = self.store.applied();
        new_store(
            &self.folder.join("encrypted"),
            index,
            position,
            &records,
            &self.settings,
        )
    }
}

fn new_store(
    folder: &Path,
    index: u64,
    position: Bytes,
    records: &Changes,
    settings: &Settings,
) -> Result<Store, StoreError> {
    let mut header = SnapshotHeader {
        cluster_id: String::new(),
        applied: AppliedState {
            index,
            position,
            ..AppliedState::default()
        },
    };
    for (key, bytes) in records {
        header.applied.rehash(key, None, bytes.as_deref());
    }
    let file = folder.with_extension("snap");
    let mut writer = SnapshotWriter::create(&file, &header)?;
    for (key, bytes) in records {
        writer.add(key, bytes.as_deref().unwrap_or_default())?;
    }
    writer.finish()?;
    let (store, _damage) = Store::open(folder, 1, Some(&file), settings)?;
    Ok(store)
}
