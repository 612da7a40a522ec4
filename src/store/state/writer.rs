//! The only way to change the state: opens its database or builds a new one, and applies runs of log entries.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::{Arc, Weak};

use sled::IVec;

use super::data_dir::DataDir;
use super::database::{Database, Writes};
use super::fork::{FinishedFork, Fork};
use super::transaction::Changes;
use super::view::{AppliedState, View, changes_authenticators};
use super::write_behind::{UNFINISHED, WriteBehind};
use super::{data_dir, key, value};
use crate::apply;
use crate::disk::{Disk, is_mostly_waste};
use crate::error::StoreError;
use crate::snapshots::pending_snapshot::{PendingSnapshot, check_space};
use crate::snapshots::snapshot_file::SnapshotReader;
use crate::version::{NEWEST_VERSION, check_version};
use crate::writes::entry::{CommittedEntry, Envelope, Payload};
use crate::writes::lost_revisions;
use crate::writes::reply::{Outcome, Reply};
use crate::writes::requests::RequestIndex;

/// A new database takes up to this multiple of the bytes of its records.
const SPACE_FACTOR: u64 = 2;
/// A database is copied only if this much space stays free.
const SPARE_BYTES: u64 = 8 << 20;

pub(crate) struct Writer {
    pub view: Arc<View>,
    pub behind: WriteBehind,
    incarnation: u64,
    requests: RequestIndex,
    /// The token of the snapshot that is being written, if any.
    snapshot: Weak<AppliedState>,
    /// A run has failed half-way, so memory and database can differ. Nothing more is applied.
    has_failed: bool,
}

pub(crate) struct AppliedRun {
    /// The outcome of each entry.
    pub outcomes: Vec<Outcome>,
    /// Whether an authenticator or a chain has changed.
    pub authenticators_changed: bool,
    /// The caller must pass these to [`Writer::save`].
    pub writes: Writes,
}

impl Writer {
    /// Opens the current database. If it is damaged or ends before the snapshot, builds a new one and also returns the reason.
    ///
    /// `first_index`: the entries that the journal no longer has. Without a snapshot of them, nothing is built.
    pub(crate) fn open(
        dir: &DataDir,
        snapshot: Option<&Path>,
        first_index: u64,
    ) -> Result<(Self, Option<String>), StoreError> {
        let is_new = dir.is_new()? && snapshot.is_none();
        let snapshot = snapshot.map(SnapshotReader::open).transpose()?;
        let in_snapshot = snapshot.as_ref().map_or(0, |snapshot| snapshot.header.applied.index);

        let mut reason = None;
        let mut is_damaged = false;
        if !is_new {
            match Self::open_current(dir) {
                Ok(writer) => {
                    // The log before the snapshot may be gone, so an older state is useless.
                    let index = writer.view.applied.load().index;
                    if index >= in_snapshot {
                        dir.delete_clean_marker()?;
                        dir.delete_others()?;
                        return Ok((writer.shrink(dir)?, None));
                    }
                    reason = Some(format!(
                        "the database ends at entry {index}, the snapshot at {in_snapshot}"
                    ));
                }
                Err(error @ StoreError::Unfinished) => reason = Some(error.to_string()),
                Err(error) if error.is_damage() => {
                    reason = Some(error.to_string());
                    is_damaged = true;
                }
                Err(error) => return Err(error),
            }
        }

        if in_snapshot < first_index {
            return Err(StoreError::Mismatch(format!(
                "the journal begins after entry {first_index}, and no intact snapshot has the entries before ({})",
                reason.as_deref().unwrap_or("the database is missing")
            )));
        }
        let mut writer = Self::build(dir, snapshot, None)?;
        writer.read_blocks()?;
        writer.make_current(dir)?;
        if is_damaged {
            dir.set_others_aside()?;
        } else {
            dir.delete_others()?;
        }
        Ok((writer, reason))
    }

    fn open_current(dir: &DataDir) -> Result<Self, StoreError> {
        let damaged = |why| StoreError::damaged("database", why);
        let marker = dir.clean_marker()?;
        // Opening makes sled write. The marker can show before that whether this is the right state.
        match marker.as_deref().map(read_meta) {
            Some(Ok((owner, applied))) if applied.index > 0 => check_owner(dir.incarnation, owner, &applied)?,
            Some(Err(error)) if !error.is_damage() => return Err(error),
            _ => {}
        }
        let folder = dir.current().ok_or_else(|| damaged("it is missing"))?;
        let database = Database::open(folder, dir.cache_bytes)?;
        let loaded = catch_unwind(AssertUnwindSafe(|| Self::load(database, dir.incarnation)));
        let writer = loaded.map_err(|_| damaged("sled panicked while reading it"))??;
        if marker.is_some_and(|marker| writer.meta().ok() != Some(marker)) {
            return Err(damaged("it has lost what was written before the last shutdown"));
        }
        Ok(writer)
    }

    /// Fills a new database with a snapshot, or with the empty state, durably. It is deleted when it is dropped, unless it becomes the
    /// current one. [`Self::read_blocks`] must follow.
    pub(crate) fn build(
        dir: &DataDir,
        snapshot: Option<SnapshotReader>,
        disk: Option<&Disk>,
    ) -> Result<Self, StoreError> {
        let database = Database::open(dir.next()?, dir.cache_bytes)?;
        database.set_temporary(true);
        let view = View::new(database);
        let mut applied = AppliedState::default();
        let mut found = AppliedState::default();
        if let Some(mut snapshot) = snapshot {
            applied = snapshot.header.applied.clone();
            loop {
                check_space(disk)?;
                let records = snapshot.next_batch()?;
                let mut writes = Writes::new();
                if records.is_empty() {
                    break;
                }
                view.change_records(&records, &mut found, &mut writes);
                view.change_blocks(&records, &mut found, &mut writes)?;
                view.blocks.move_to_disk(writes)?;
            }
        }
        let incarnation = dir.incarnation.unwrap_or_default();
        view.database.write([meta_record(incarnation, &applied)?])?;
        view.database.sync()?;
        data_dir::sync_folder(view.database.folder())?;
        Self::start(view, incarnation, applied, &found)
    }

    /// Reads the blocks of a built database into memory.
    pub(crate) fn read_blocks(&mut self) -> Result<(), StoreError> {
        self.has_failed = true;
        self.view.blocks.read_from_disk()?;
        self.has_failed = false;
        Ok(())
    }

    /// Moves to a new database if most of this one is empty, because sled gives hardly any space back.
    fn shrink(self, dir: &DataDir) -> Result<Self, StoreError> {
        let needed = SPACE_FACTOR * self.view.size.bytes();
        let bytes_before = self.view.database.disk_bytes();
        let free = Disk::open(self.view.database.folder(), 0).free_bytes();
        let fits_well = free.is_none_or(|free| free > needed + SPARE_BYTES);
        if !is_mostly_waste(bytes_before, needed) || !fits_well {
            return Ok(self);
        }
        let copy = self.view.database.copy_to(dir.next()?, dir.cache_bytes);
        // Memory must not hold the state twice.
        drop(self);
        match copy.and_then(|database| Self::load(database, dir.incarnation)) {
            Ok(writer) => {
                writer.make_current(dir)?;
                dir.delete_others()?;
                tracing::info!(
                    bytes_before,
                    bytes = writer.view.database.disk_bytes(),
                    "store compacted"
                );
                Ok(writer)
            }
            Err(error) => {
                tracing::warn!(%error, "store not compacted");
                Self::open_current(dir)
            }
        }
    }

    pub(crate) fn make_current(&self, dir: &DataDir) -> Result<(), StoreError> {
        let database = &self.view.database;
        dir.set_current(database.folder())?;
        database.set_temporary(false);
        Ok(())
    }

    /// Reads the whole database. Fails if it is damaged, has an unknown format, or belongs to another incarnation of this node.
    fn load(database: Database, incarnation: Option<u64>) -> Result<Self, StoreError> {
        let mut view = View::new(database);
        let mut found = AppliedState::default();
        let mut meta = None;
        Arc::clone(&view.database).read(|db| {
            for item in db.iter() {
                let (key, value) = item?;
                if key.first() == Some(&key::META) {
                    if value == UNFINISHED {
                        return Err(StoreError::Unfinished);
                    }
                    meta = Some(read_meta(&value)?);
                } else {
                    view.load(&key, value, &mut found)?;
                }
            }
            Ok(())
        })?;
        let (owner, applied) = meta.ok_or_else(|| StoreError::damaged("database", "the applied index is missing"))?;
        check_owner(incarnation, owner, &applied)?;
        Self::start(view, owner, applied, &found)
    }

    /// `found` has the hash of the records in `view`.
    fn start(view: View, incarnation: u64, applied: AppliedState, found: &AppliedState) -> Result<Self, StoreError> {
        if applied.state_hash != found.state_hash {
            return Err(StoreError::damaged("database", "the checksum of its records is wrong"));
        }
        // Neither the database nor a snapshot says what has changed when.
        view.rights_changes.record_all(applied.index);
        view.applied.store(Arc::new(applied));
        // The version is checked first, because a newer release can have written records that this one misreads.
        let version = view.get(&[key::CLUSTER_VERSION])?.unwrap_or(1);
        check_version(version, NEWEST_VERSION).map_err(StoreError::TooNew)?;
        view.decode_records().map_err(value::not_understood("a record"))?;
        Ok(Self {
            requests: RequestIndex::load(&view).map_err(value::not_understood("a record"))?,
            behind: WriteBehind::start(Arc::clone(&view.database))?,
            view: Arc::new(view),
            incarnation,
            snapshot: Weak::new(),
            has_failed: false,
        })
    }

    /// Applies a run of entries to memory. A switch must be a run of its own, and replaces `view`.
    pub(crate) fn apply(&mut self, entries: &[CommittedEntry]) -> Result<AppliedRun, StoreError> {
        if self.has_failed {
            return Err(StoreError::damaged("state", "an earlier run of entries has failed"));
        }
        // The flag stays set after every error and panic, up to the end of `save`.
        self.has_failed = true;
        self.view.database.check_open()?;

        let mut applied = self.position_after(entries)?;
        if let [entry] = entries
            && let Some(envelope) = entry.switch()
            && let Some(run) = self.switch(entry, envelope, applied.clone())?
        {
            return Ok(run);
        }
        let mut changes = Changes::new();
        let mut outcomes = Vec::with_capacity(entries.len());
        let mut previous = self.view.applied.load().index;
        for entry in entries {
            lost_revisions::record(&mut changes, previous, entry)?;
            outcomes.push(apply::entry(&self.view, &mut changes, &mut self.requests, entry)?);
            previous = entry.index;
        }
        let writes = self.view.update(&changes, &mut applied)?;
        self.applied_run(outcomes, writes, &applied)
    }

    /// The state after these entries, still with the hash from before them.
    fn position_after(&self, entries: &[CommittedEntry]) -> Result<AppliedState, StoreError> {
        let mut applied = AppliedState::clone(&self.view.applied.load());
        for entry in entries {
            if !applied.position.is_empty() && entry.index <= applied.index {
                let why = format!("entry {} was already applied", entry.index);
                return Err(StoreError::damaged("log", why));
            }
            applied.index = entry.index;
            applied.position = entry.position.clone();
            if let Payload::Membership(membership) = &entry.payload {
                applied.membership = membership.clone();
            }
        }
        Ok(applied)
    }

    /// Changes nothing and returns `None` if the switch is refused. An ordinary run then records that refusal.
    fn switch(
        &mut self,
        entry: &CommittedEntry,
        envelope: &Envelope,
        applied: AppliedState,
    ) -> Result<Option<AppliedRun>, StoreError> {
        let fork = Fork::of(&self.view, applied);
        let mut requests = self.requests.clone();
        let outcome = apply::to_fork(&fork, &mut requests, entry, envelope)?;
        if matches!(outcome.reply, Reply::Refused(_)) {
            return Ok(None);
        }
        let FinishedFork { view, applied, writes } = fork.finish()?;
        self.view = Arc::new(view);
        self.requests = requests;
        self.applied_run(vec![outcome], writes, &applied).map(Some)
    }

    fn applied_run(
        &self,
        outcomes: Vec<Outcome>,
        mut writes: Writes,
        applied: &AppliedState,
    ) -> Result<AppliedRun, StoreError> {
        writes.push(meta_record(self.incarnation, applied)?);
        Ok(AppliedRun {
            outcomes,
            authenticators_changed: changes_authenticators(&writes),
            writes,
        })
    }

    /// Queues the writes of a run for the database. Blocks if that is far behind.
    pub(crate) fn save(&mut self, writes: Writes) {
        self.behind.add(writes);
        self.has_failed = false;
    }

    /// Begins a snapshot of the present state. `None` while another one is being written.
    pub(crate) fn begin_snapshot(&mut self, disk: Option<Disk>) -> Option<PendingSnapshot> {
        if self.has_failed || self.snapshot.strong_count() > 0 {
            return None;
        }
        let snapshot = PendingSnapshot::new(&self.view, disk);
        self.snapshot = snapshot.token();
        Some(snapshot)
    }

    /// Identifies the present content of the database.
    pub(crate) fn meta(&self) -> Result<Vec<u8>, StoreError> {
        write_meta(self.incarnation, &self.view.applied.load())
    }
}

fn check_owner(incarnation: Option<u64>, owner: u64, applied: &AppliedState) -> Result<(), StoreError> {
    if incarnation.is_none_or(|incarnation| incarnation == owner) {
        return Ok(());
    }
    let index = applied.index;
    // An empty database holds nothing that could be lost, so it is replaced like a damaged one.
    if index == 0 {
        return Err(StoreError::damaged("database", "it belongs to another journal"));
    }
    Err(StoreError::Mismatch(format!(
        "the state, which ends at revision {index}, belongs to another journal"
    )))
}

fn meta_record(incarnation: u64, applied: &AppliedState) -> Result<(Vec<u8>, Option<IVec>), StoreError> {
    Ok((vec![key::META], Some(write_meta(incarnation, applied)?.into())))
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
        Some((body, checksum)) if crc32fast::hash(body) == u32::from_le_bytes(*checksum) => {
            value::decode_frame(body).map_err(value::not_understood("the database"))
        }
        _ => Err(StoreError::damaged("applied index", "its checksum is wrong")),
    }
}
