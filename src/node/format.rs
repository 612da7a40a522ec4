//! The format of a data folder: its file `FORMAT`, or its content if it has none. Recognising a folder changes nothing in it.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use portcullis_cluster::blocking_io;
use portcullis_store::disk::write_private;
use portcullis_store::journal::{Journal, JournalError};
use portcullis_store::legacy::format_0;
use portcullis_store::{NEWEST_VERSION, SNAPSHOT_FORMAT, Store, snapshot_format};

pub(super) const FORMAT_FILE: &str = "FORMAT";
/// The newest format that this release reads and writes. A folder has the format of its cluster's version.
const FORMAT: u32 = NEWEST_VERSION;
const MARKER_INTERVAL: Duration = Duration::from_millis(200);
/// The start of the log shows its format.
const EXAMINED_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FolderFormat {
    /// The format of builds before release 0.1.0, which only `restore` reads.
    Zero,
    /// A format that this release can start with, or a folder without data.
    Current,
}

pub(super) struct SnapshotFile {
    pub(super) path: PathBuf,
    pub(super) version: u8,
}

/// The format in the file `FORMAT`, if the folder has one. Fails if this release does not know it.
pub(super) fn check_marker(data: &Path) -> Result<Option<u32>, String> {
    let path = data.join(FORMAT_FILE);
    let text = match fs::read(&path) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(format!("cannot read `{}`: {error}", path.display())),
    };
    let data = data.display();
    match text.trim_start_matches('\u{feff}').trim().parse::<u32>() {
        Ok(known @ 1..=FORMAT) => Ok(Some(known)),
        Ok(newer) if newer > FORMAT => Err(format!(
            "the data folder `{data}` has format {newer}, from a newer release. This release knows format {FORMAT}, and has changed \
             nothing. Install the newer release"
        )),
        _ => Err(format!(
            "the data folder `{data}` has an unknown format: its file `{FORMAT_FILE}` does not contain a number from 1 to {FORMAT}. Nothing was \
             changed. Delete that damaged file: the node then recognises the folder by its content"
        )),
    }
}

/// Names the format of this state, unless the file names a newer one: after a crash, the state can be behind its log.
pub(super) fn write_marker(data: &Path, store: &Store) -> std::io::Result<()> {
    let format = store.cluster_version();
    if check_marker(data).map_err(std::io::Error::other)? >= Some(format) {
        return Ok(());
    }
    write_private(&data.join(FORMAT_FILE), format!("{format}\n").as_bytes())
}

/// Renews the file when the cluster is finalised, so that an older release refuses the folder before it opens anything.
pub(super) async fn keep_marking(data: PathBuf, store: Store) {
    let mut ticks = tokio::time::interval(MARKER_INTERVAL);
    let mut marked = 0;
    while marked < FORMAT {
        ticks.tick().await;
        let version = store.cluster_version();
        if version <= marked {
            continue;
        }
        let data = data.clone();
        let store = store.clone();
        // If the disk is full, the next tick tries again. Until then, an older release refuses the content of the folder.
        if blocking_io(move || write_marker(&data, &store)).await.is_ok() {
            marked = version;
        }
    }
    std::future::pending().await
}

/// Fails if this release cannot read the folder, not even for a restore.
pub(super) fn recognise(data: &Path) -> Result<FolderFormat, String> {
    let is_marked = check_marker(data)?.is_some();
    let snapshots = snapshots(data)?;
    let has = |wanted| snapshots.iter().any(|file| file.version == wanted);
    let format = if is_marked || has(SNAPSHOT_FORMAT) {
        FolderFormat::Current
    } else if has(format_0::SNAPSHOT_VERSION) || has_journal_of_format_0(data)? {
        FolderFormat::Zero
    } else {
        FolderFormat::Current
    };

    let expected = match format {
        FolderFormat::Zero => format_0::SNAPSHOT_VERSION,
        FolderFormat::Current => SNAPSHOT_FORMAT,
    };
    let is_used = |path: &Path| path.extension().is_some_and(|extension| extension == "snap");
    match snapshots
        .iter()
        .find(|file| file.version != expected && is_used(&file.path))
    {
        Some(SnapshotFile { path, version: found }) => Err(format!(
            "`{}` has the unknown snapshot format {found}, perhaps from a newer release. Nothing was changed. Install the release \
             that wrote it, or move the file away",
            path.display()
        )),
        None => Ok(format),
    }
}

/// The snapshots with their formats. Includes those that were renamed as damaged, because release 0.1.0 did that to format 0.
pub(super) fn snapshots(data: &Path) -> Result<Vec<SnapshotFile>, String> {
    let mut found = Vec::new();
    for file in fs::read_dir(data.join("snapshots")).into_iter().flatten().flatten() {
        let path = file.path();
        if path.extension().is_some_and(|end| end == "snap" || end == "damaged") {
            let version = snapshot_format(&path).map_err(|error| error.to_string())?;
            if let Some(version) = version {
                found.push(SnapshotFile { path, version });
            }
        }
    }
    Ok(found)
}

/// The journals of both formats have the same markers, and differ only in their entries.
fn has_journal_of_format_0(data: &Path) -> Result<bool, String> {
    let has_audit_files = fs::read_dir(data.join("audit")).is_ok_and(|mut files| files.next().is_some());
    if has_audit_files || !Journal::exists(&data.join("journal")) {
        return Ok(false);
    }
    let first_entries = Journal::open_copy(&data.join("journal")).and_then(|journal| {
        let entries = journal.read(journal.first_index()..u64::MAX, EXAMINED_BYTES);
        // Dropping it would release the lock only a moment later.
        journal.close();
        entries
    });
    let is_old = match first_entries {
        Ok(entries) => entries.iter().find_map(|(_, bytes)| format_0::is_log_entry(bytes)),
        Err(error @ JournalError::Locked(_)) => return Err(format!("{error}; the node must be stopped")),
        // Opening the journal itself reports the error.
        Err(_) => None,
    };
    Ok(is_old.unwrap_or_else(|| !data.join("identity").exists()))
}
