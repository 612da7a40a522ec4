//! The journal's file: a redb database with one table for log entries and one for single values.

use std::fs::File;
use std::io::ErrorKind;
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use redb::backends::InMemoryBackend;
use redb::{
    CompactionMode, Database, DatabaseError, Durability, ReadableDatabase, ReadableTable, ReadableTableMetadata as _,
    StorageBackend, StorageError, TableDefinition,
};
use serde::{Deserialize, Serialize};

use super::error::{JournalError, disk_error, redb_error};
use super::handle::NodeIdentity;
use super::log_view::{LogView, PurgedEntry};
use crate::disk::is_mostly_waste;

const ENTRIES: TableDefinition<'static, u64, &'static [u8]> = TableDefinition::new("entries");
const VALUES: TableDefinition<'static, &'static str, &'static [u8]> = TableDefinition::new("values");

const FILE_NAME: &str = "journal.redb";
const LOCK_NAME: &str = "LOCK";
const CACHE_BYTES: usize = 8 << 20;

/// A change of the file.
pub(super) enum JournalChange {
    Append(Vec<(u64, Bytes)>),
    TruncateFrom(u64),
    Purge(PurgedEntry),
    Vote(Bytes),
    /// The saved vote, with the news that its candidate has won.
    WonVote(Bytes),
    Committed(Option<Bytes>),
    Identity(NodeIdentity),
    Marks(Bytes),
}

pub(super) struct JournalFile {
    database: Database,
    path: PathBuf,
    /// A second handle on the file of `database`. A copy in memory has none.
    opened: Option<File>,
    /// redb locks its file too, but not while it is being created.
    _lock: Option<File>,
}

impl JournalFile {
    /// Opens the file, or creates it with a new incarnation.
    pub(super) fn open(dir: &Path, node_id: u64) -> Result<Self, JournalError> {
        create_dir(dir)?;
        let lock = lock(dir)?;
        let path = dir.join(FILE_NAME);
        if !path.exists() {
            create(dir, &path, node_id)?;
        }
        Ok(Self {
            database: open_compacted(&path)?,
            opened: Some(File::open(&path).map_err(disk_error("open"))?),
            path,
            _lock: Some(lock),
        })
    }

    pub(super) fn exists(dir: &Path) -> bool {
        dir.join(FILE_NAME).exists()
    }

    /// Opens a copy in memory, because redb writes to every file that it opens or repairs.
    pub(super) fn open_copy(dir: &Path) -> Result<Self, JournalError> {
        let lock = File::open(dir.join(LOCK_NAME)).ok();
        let lock = lock.map(|file| try_lock(file, dir)).transpose()?;
        let path = dir.join(FILE_NAME);
        let memory = InMemoryBackend::new();
        let bytes = std::fs::read(&path).map_err(disk_error("read"))?;
        memory
            .set_len(bytes.len() as u64)
            .and_then(|()| StorageBackend::write(&memory, 0, &bytes))
            .map_err(|why| JournalError::io("read", why))?;
        drop(bytes);
        Ok(Self {
            database: builder().create_with_backend(memory).map_err(open_error(&path))?,
            opened: None,
            path,
            _lock: lock,
        })
    }

    /// Reads the values and checks all entries. Without `node_id`, it can belong to any node.
    pub(super) fn load(&self, node_id: Option<u64>, max_recent_bytes: usize) -> Result<LogView, JournalError> {
        let transaction = self.database.begin_read().map_err(redb_error("read"))?;
        let values = transaction.open_table(VALUES).map_err(redb_error("read"))?;
        let value = |name: &str| -> Result<Option<Bytes>, JournalError> {
            let stored = values.get(name).map_err(redb_error("read"))?;
            stored
                .map(|stored| unseal(name.as_bytes(), stored.value(), name))
                .transpose()
        };
        let identity = value("identity")?.ok_or_else(|| JournalError::Damaged("it has no identity".to_owned()))?;
        let identity: NodeIdentity = decode(&identity)?;
        if let Some(node_id) = node_id.filter(|id| *id != identity.node_id) {
            let why = format!("it belongs to node {}, not to node {node_id}", identity.node_id);
            return Err(JournalError::Refused(why));
        }
        let mut view = LogView::new(identity, max_recent_bytes);
        view.vote = value("vote")?;
        view.committed = value("committed")?.filter(|committed| !committed.is_empty());
        view.marks = value("marks")?;
        view.purged = value("purged")?.map(|purged| decode(&purged)).transpose()?;
        view.first = view.purged.as_ref().map_or(0, |purged| purged.index.saturating_add(1));

        let entries = transaction.open_table(ENTRIES).map_err(redb_error("read"))?;
        for entry in entries.iter().map_err(redb_error("read"))? {
            let (index, sealed) = entry.map_err(redb_error("read"))?;
            let index = index.value();
            let expected = view.last.map_or(view.first, |last| last.saturating_add(1));
            if index != expected {
                let why = format!("entry {expected} is missing, entry {index} follows");
                return Err(JournalError::Damaged(why));
            }
            unseal_entry(index, sealed.value())?;
            view.last = Some(index);
        }
        Ok(view)
    }

    /// The entries from the start of `range`: at least one, up to about `max_bytes`.
    pub(super) fn read(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<(u64, Bytes)>, JournalError> {
        let transaction = self.database.begin_read().map_err(redb_error("read"))?;
        let table = transaction.open_table(ENTRIES).map_err(redb_error("read"))?;
        let mut entries = Vec::new();
        let mut size = 0;
        for (expected, entry) in range.clone().zip(table.range(range).map_err(redb_error("read"))?) {
            let (index, sealed) = entry.map_err(redb_error("read"))?;
            if index.value() != expected {
                return Err(JournalError::Damaged(format!("entry {expected} is missing")));
            }
            let bytes = unseal_entry(expected, sealed.value())?;
            size += bytes.len();
            if size > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push((expected, bytes));
        }
        Ok(entries)
    }

    /// Makes all changes in one transaction, in their order. They are on disk when it returns. Returns the time of one sync.
    pub(super) fn commit(&self, changes: &[JournalChange]) -> Result<Duration, JournalError> {
        commit(&self.database, changes)
    }

    /// Says what has happened if the path no longer leads to the open file. Writes to that file succeed, but no start would find them.
    pub(super) fn displacement(&self) -> Option<String> {
        let opened = self.opened.as_ref()?.metadata();
        let event = match (opened, std::fs::metadata(&self.path)) {
            (Ok(opened), Ok(named)) if opened.dev() == named.dev() && opened.ino() == named.ino() => return None,
            (Ok(_), Ok(_)) => "was replaced by another file".to_owned(),
            (_, Err(error)) if error.kind() == ErrorKind::NotFound => "was deleted or moved".to_owned(),
            (Err(error), _) | (_, Err(error)) => format!("cannot be found ({error})"),
        };
        Some(format!("its journal `{}` {event}", self.path.display()))
    }

    pub(super) fn disk_bytes(&self) -> u64 {
        file_bytes(&self.path)
    }
}

fn commit(database: &Database, changes: &[JournalChange]) -> Result<Duration, JournalError> {
    // Without a reader, redb frees the replaced pages in a second transaction, for which the acknowledgement would wait. With one, the
    // next commit frees them.
    let _reader = database.begin_read().map_err(redb_error("begin a commit"))?;
    let mut transaction = database.begin_write().map_err(redb_error("begin a commit"))?;
    transaction
        .set_durability(Durability::Immediate)
        .map_err(redb_error("begin a commit"))?;
    // After a one-phase commit, redb silently falls back to the commit before if the newest one is damaged. A quorum makes up for lost
    // entries, but a lost vote could be given twice. Votes are rare enough for the second sync.
    let is_promise = |change: &JournalChange| matches!(change, JournalChange::Vote(_) | JournalChange::Identity(_));
    let has_two_phases = changes.iter().any(is_promise);
    transaction.set_two_phase_commit(has_two_phases);
    write_changes(&transaction, changes)?;

    let started = Instant::now();
    transaction.commit().map_err(redb_error("commit"))?;
    let syncs = if has_two_phases { 2 } else { 1 };
    Ok(started.elapsed() / syncs)
}

fn write_changes(transaction: &redb::WriteTransaction, changes: &[JournalChange]) -> Result<(), JournalError> {
    let mut entries = transaction.open_table(ENTRIES).map_err(redb_error("write"))?;
    let mut values = transaction.open_table(VALUES).map_err(redb_error("write"))?;
    let mut put = |name: &'static str, content: &[u8]| {
        let sealed = seal(name.as_bytes(), content);
        let written = values.insert(name, sealed.as_slice());
        written.map(drop).map_err(redb_error("write"))
    };
    for change in changes {
        match change {
            JournalChange::Append(new) => {
                for (index, bytes) in new {
                    let sealed = seal(&index.to_be_bytes(), bytes);
                    entries
                        .insert(*index, sealed.as_slice())
                        .map_err(redb_error("append"))?;
                }
            }
            JournalChange::TruncateFrom(first) => {
                entries
                    .retain_in(*first.., |_, _| false)
                    .map_err(redb_error("truncate"))?;
            }
            JournalChange::Purge(purged) => {
                entries
                    .retain_in(..=purged.index, |_, _| false)
                    .map_err(redb_error("purge"))?;
                put("purged", &encode(purged)?)?;
            }
            JournalChange::Vote(vote) | JournalChange::WonVote(vote) => put("vote", vote)?,
            // An empty value means that nothing is committed.
            JournalChange::Committed(committed) => put("committed", committed.as_deref().unwrap_or_default())?,
            JournalChange::Identity(identity) => put("identity", &encode(identity)?)?,
            JournalChange::Marks(marks) => put("marks", marks)?,
        }
    }
    Ok(())
}

/// Creates the file under a temporary name, so that a crash leaves no incomplete journal.
fn create(dir: &Path, path: &Path, node_id: u64) -> Result<(), JournalError> {
    let temporary = dir.join(format!("{FILE_NAME}.new"));
    if temporary.exists() {
        std::fs::remove_file(&temporary).map_err(disk_error("delete an incomplete file"))?;
    }
    let incarnation = getrandom::u64().map_err(|why| JournalError::io("draw an incarnation", why))?;
    let identity = NodeIdentity {
        node_id,
        incarnation: incarnation.max(1),
        cluster_id: None,
    };
    let database = open_database(&temporary)?;
    commit(&database, &[JournalChange::Identity(identity)])?;
    database.close().map_err(redb_error("close the new file"))?;
    std::fs::rename(&temporary, path).map_err(disk_error("rename the new file"))?;
    sync_dir(dir)
}

/// Gives the space of purged entries back. By itself, redb frees only the end of its file.
fn open_compacted(path: &Path) -> Result<Database, JournalError> {
    let mut database = open_database(path)?;
    let bytes_before = file_bytes(path);
    if !is_mostly_waste(bytes_before, bytes_of_entries(&database)?) {
        return Ok(database);
    }
    if let Err(error) = database.compact(CompactionMode::Balanced) {
        tracing::warn!(%error, "journal not compacted");
        // After an error of the disk, redb refuses all work until it is opened again.
        drop(database);
        return open_database(path);
    }
    tracing::info!(bytes_before, bytes = file_bytes(path), "journal compacted");
    Ok(database)
}

fn bytes_of_entries(database: &Database) -> Result<u64, JournalError> {
    let transaction = database.begin_read().map_err(redb_error("read"))?;
    let table = transaction.open_table(ENTRIES).map_err(redb_error("read"))?;
    let pages = table.stats().map_err(redb_error("read"))?;
    Ok(pages.stored_bytes() + pages.metadata_bytes() + pages.fragmented_bytes())
}

fn file_bytes(path: &Path) -> u64 {
    std::fs::metadata(path).map_or(0, |metadata| metadata.len())
}

fn open_database(path: &Path) -> Result<Database, JournalError> {
    builder().create(path).map_err(open_error(path))
}

fn builder() -> redb::Builder {
    let mut builder = redb::Builder::new();
    builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
    builder
}

fn open_error(path: &Path) -> impl FnOnce(DatabaseError) -> JournalError {
    use ErrorKind::{InvalidData, UnexpectedEof};
    move |error| match error {
        DatabaseError::DatabaseAlreadyOpen => JournalError::Locked(path.display().to_string()),
        DatabaseError::UpgradeRequired(version) => {
            JournalError::Refused(format!("its file format {version} is not supported"))
        }
        DatabaseError::Storage(StorageError::Io(why)) if matches!(why.kind(), InvalidData | UnexpectedEof) => {
            JournalError::Damaged(why.to_string())
        }
        other => redb_error("open")(other),
    }
}

fn lock(dir: &Path) -> Result<File, JournalError> {
    let mut options = File::options();
    let options = options.create(true).truncate(false).write(true);
    let file = options.open(dir.join(LOCK_NAME)).map_err(disk_error("open its lock"))?;
    try_lock(file, dir)
}

fn try_lock(file: File, dir: &Path) -> Result<File, JournalError> {
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(std::fs::TryLockError::WouldBlock) => Err(JournalError::Locked(dir.display().to_string())),
        Err(std::fs::TryLockError::Error(why)) => Err(JournalError::io("lock it", why)),
    }
}

fn create_dir(dir: &Path) -> Result<(), JournalError> {
    if dir.is_dir() {
        return Ok(());
    }
    std::fs::create_dir_all(dir).map_err(disk_error("create the folder"))?;
    match dir.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => sync_dir(parent),
        _ => Ok(()),
    }
}

fn sync_dir(dir: &Path) -> Result<(), JournalError> {
    File::open(dir)
        .and_then(|dir| dir.sync_all())
        .map_err(disk_error("sync the folder"))
}

/// This byte goes before each value, and is part of its checksum.
const VERSION: u8 = 1;

/// Adds version and checksum. The checksum covers the key, so that a value under the wrong key counts as damaged.
fn seal(key: &[u8], content: &[u8]) -> Vec<u8> {
    [&[VERSION][..], &checksum(key, content).to_le_bytes(), content].concat()
}

/// Checks and removes what [`seal`] has added; `name` is for the error.
fn unseal(key: &[u8], sealed: &[u8], name: &str) -> Result<Bytes, JournalError> {
    let damaged = |why: &str| JournalError::Damaged(format!("{name}: {why}"));
    let (version, rest) = sealed.split_first().ok_or_else(|| damaged("it is empty"))?;
    if *version != VERSION {
        let why = format!("{name} has the unknown format version {version}");
        return Err(JournalError::Refused(why));
    }
    match rest.split_first_chunk::<4>() {
        Some((sum, content)) if u32::from_le_bytes(*sum) == checksum(key, content) => {
            Ok(Bytes::copy_from_slice(content))
        }
        _ => Err(damaged("its checksum is wrong")),
    }
}

fn unseal_entry(index: u64, sealed: &[u8]) -> Result<Bytes, JournalError> {
    unseal(&index.to_be_bytes(), sealed, &format!("entry {index}"))
}

fn checksum(key: &[u8], content: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&[VERSION]);
    hasher.update(key);
    hasher.update(content);
    hasher.finalize()
}

fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, JournalError> {
    postcard::to_vec(value).map_err(|why| JournalError::io("encode a value", why))
}

fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, JournalError> {
    postcard::from_bytes(bytes).map_err(|why| JournalError::Damaged(why.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_is_noticed() {
        let sealed = seal(b"vote", b"content");
        assert_eq!(
            unseal(b"vote", &sealed, "vote").unwrap(),
            Bytes::from_static(b"content")
        );
        for bit in 0..sealed.len() * 8 {
            let mut flipped = sealed.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(unseal(b"vote", &flipped, "vote").is_err(), "bit {bit}");
        }
    }

    #[test]
    fn a_value_under_the_wrong_key_is_damaged() {
        let sealed = seal(&7_u64.to_be_bytes(), b"content");
        assert!(matches!(unseal_entry(8, &sealed), Err(JournalError::Damaged(_))));
    }
}
