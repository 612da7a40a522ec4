//! The folder of snapshot files: the newest two, and at most one that is being received.

use std::fmt::Display;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use parking_lot::{Mutex, MutexGuard};
use portcullis_store::disk::is_mostly_waste;
use portcullis_store::{AppliedState, LoadedSnapshot, SnapshotHeader, Store, StoreError};

use super::partial_snapshot::Transfer;
use super::types::{SnapshotMeta, TypeConfig, decode_optional};

const KEPT_SNAPSHOTS: usize = 2;
const EXTENSION: &str = "snap";
/// The extension of a file that this node has not written to its end.
const INCOMPLETE: &str = "tmp";
/// The start of a snapshot whose transfer has not gone on for this time is deleted.
const PARTIAL_KEPT_FOR: Duration = Duration::from_secs(24 * 3600);

/// The pause after the first failure. It doubles with each further one.
const FIRST_RETRY: Duration = Duration::from_secs(1);
const MAX_RETRY: Duration = Duration::from_secs(60);

/// What openraft passes around for a snapshot: its metadata, and the path of its file instead of the content.
pub(super) type Snapshot = openraft::alias::SnapshotOf<TypeConfig, PathBuf>;

/// The folder. All methods about files are blocking.
#[derive(Clone)]
pub(super) struct Snapshots {
    dir: PathBuf,
    /// The loaded state of a received snapshot, until openraft installs it.
    loaded: Arc<Mutex<Option<LoadedSnapshot>>>,
    pub(super) failure: SnapshotFailure,
    pub(super) transfer: Transfer,
}

impl Snapshots {
    /// Creates the folder if it does not exist, and deletes incomplete files.
    pub(super) fn open(dir: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&dir)?;
        for file in fs::read_dir(&dir)? {
            let path = file?.path();
            let extension = path.extension().and_then(|extension| extension.to_str());
            if extension == Some(INCOMPLETE) {
                fs::remove_file(path)?;
            }
        }
        let snapshots = Self {
            dir,
            loaded: Arc::default(),
            failure: SnapshotFailure::default(),
            transfer: Transfer::default(),
        };
        snapshots.delete_abandoned_transfer();
        Ok(snapshots)
    }

    /// The operator may have deleted the whole folder. The log is purged after a snapshot, so a power cut must not take the new one.
    pub(super) fn create_folder(&self) -> io::Result<()> {
        if self.dir.is_dir() {
            return Ok(());
        }
        fs::create_dir_all(&self.dir)?;
        File::open(self.dir.join(".."))?.sync_all()
    }

    fn delete_abandoned_transfer(&self) {
        let modified = fs::metadata(self.incoming()).and_then(|file| file.modified());
        if modified.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > PARTIAL_KEPT_FOR))
            && let Err(error) = fs::remove_file(self.incoming())
        {
            tracing::warn!(%error, "cannot delete the start of a snapshot");
        }
    }

    pub(super) fn path(&self, index: u64) -> PathBuf {
        self.dir.join(format!("{index}.{EXTENSION}"))
    }

    /// Where a snapshot is received.
    pub(super) fn incoming(&self) -> PathBuf {
        self.dir.join("incoming.part")
    }

    /// The state of the received snapshot. If it is dropped, its files are deleted.
    pub(super) fn loaded(&self) -> MutexGuard<'_, Option<LoadedSnapshot>> {
        self.loaded.lock()
    }

    /// Deletes the file and the loaded state of a received snapshot, if it was not installed.
    pub(super) fn delete_unused(&self) {
        let loaded = self.loaded().take();
        drop(loaded);
        let _installed = fs::remove_file(self.incoming());
    }

    /// Gives a complete file its final name, durably.
    pub(super) fn keep(&self, from: &Path, index: u64) -> io::Result<PathBuf> {
        let to = self.path(index);
        if from != to {
            fs::rename(from, &to)?;
            File::open(&self.dir)?.sync_all()?;
        }
        Ok(to)
    }

    /// The older snapshot goes too if most of its data was deleted since.
    pub(super) fn prune(&self) {
        self.delete_abandoned_transfer();
        let bytes = |path: &Path| fs::metadata(path).map_or(0, |file| file.len());
        match list(&self.dir).as_slice() {
            [(_, newest), (_, older), ..] if is_mostly_waste(bytes(older), bytes(newest)) => self.keep_newest(1),
            _ => self.keep_newest(KEPT_SNAPSHOTS),
        }
    }

    pub(super) fn keep_newest(&self, count: usize) {
        for (_, path) in list(&self.dir).into_iter().skip(count) {
            if let Err(error) = fs::remove_file(&path) {
                tracing::warn!(path = %path.display(), %error, "cannot delete an old snapshot");
            }
        }
    }

    pub(super) fn newest(&self) -> io::Result<Option<Snapshot>> {
        let newest = newest_intact(&self.dir, rename_damaged);
        let newest = newest.map(|(path, header)| snapshot(&header.applied, path));
        newest.transpose()
    }
}

/// The newest snapshot that can be read. Calls `on_damage` for newer ones whose content is wrong.
pub(super) fn newest_intact(dir: &Path, on_damage: impl Fn(&Path)) -> Option<(PathBuf, SnapshotHeader)> {
    for (_, path) in list(dir) {
        match Store::verify_snapshot(&path) {
            Ok(header) => return Some((path, header)),
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "ignoring a snapshot");
                if matches!(error, StoreError::Damaged { .. }) {
                    on_damage(&path);
                }
            }
        }
    }
    None
}

/// Renames a damaged snapshot, so that it is checked only once.
fn rename_damaged(path: &Path) {
    if let Err(error) = fs::rename(path, path.with_extension("damaged")) {
        tracing::warn!(path = %path.display(), %error, "cannot rename a damaged snapshot");
    }
}

/// What openraft needs to know of a snapshot.
pub(super) fn meta(applied: &AppliedState) -> io::Result<SnapshotMeta> {
    Ok(SnapshotMeta {
        last_log_id: decode_optional(Some(&applied.position))?,
        last_membership: decode_optional(Some(&applied.membership))?.unwrap_or_default(),
    })
}

pub(super) fn snapshot(applied: &AppliedState, path: PathBuf) -> io::Result<Snapshot> {
    let meta = meta(applied)?;
    Ok(Snapshot { meta, snapshot: path })
}

/// The snapshots with their indexes, newest first.
fn list(dir: &Path) -> Vec<(u64, PathBuf)> {
    let files = fs::read_dir(dir).into_iter().flatten().flatten();
    let snapshots = files.filter_map(|file| {
        let name = file.file_name();
        let (index, extension) = name.to_str()?.split_once('.')?;
        if extension != EXTENSION {
            return None;
        }
        Some((index.parse().ok()?, file.path()))
    });
    let mut snapshots: Vec<_> = snapshots.collect();
    snapshots.sort_unstable_by(|one, other| other.cmp(one));
    snapshots
}

/// The last failure to write or install a snapshot. `None` after a success.
#[derive(Clone, Default)]
pub(super) struct SnapshotFailure {
    last: Arc<Mutex<Option<LastFailure>>>,
}

struct LastFailure {
    error: String,
    at: Instant,
    retry_after: Duration,
}

impl SnapshotFailure {
    pub(super) fn record(&self, error: &dyn Display) {
        let mut last = self.last.lock();
        let retry_after = last
            .as_ref()
            .map_or(FIRST_RETRY, |last| (last.retry_after * 2).min(MAX_RETRY));
        tracing::error!(%error, ?retry_after, "snapshot failed");
        *last = Some(LastFailure {
            error: error.to_string(),
            at: Instant::now(),
            retry_after,
        });
    }

    /// Forgets the failure after a success.
    pub(super) fn clear(&self) {
        if self.last.lock().take().is_some() {
            tracing::info!("snapshots work again");
        }
    }

    pub(super) fn error(&self) -> Option<String> {
        self.last.lock().as_ref().map(|last| last.error.clone())
    }

    pub(super) fn error_since(&self, instant: Instant) -> Option<String> {
        let last = self.last.lock();
        last.as_ref()
            .filter(|last| last.at >= instant)
            .map(|last| last.error.clone())
    }

    /// Returns `None` if the last snapshot did not fail.
    pub(super) fn is_retry_due(&self) -> Option<bool> {
        self.last
            .lock()
            .as_ref()
            .map(|last| last.at.elapsed() >= last.retry_after)
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    #[test]
    fn the_two_newest_snapshots_are_kept() {
        let dir = TempDir::new().unwrap();
        let snapshots = Snapshots::open(dir.path().to_owned()).unwrap();
        for index in [5, 30, 100, 7] {
            fs::write(snapshots.path(index), "").unwrap();
        }
        snapshots.prune();
        let left: Vec<u64> = list(dir.path()).into_iter().map(|(index, _)| index).collect();
        assert_eq!(left, [100, 30]);
    }

    #[test]
    fn incomplete_snapshots_are_deleted_at_the_start_unless_their_transfer_can_go_on() {
        let dir = TempDir::new().unwrap();
        let snapshots = Snapshots::open(dir.path().to_owned()).unwrap();
        let incomplete = [snapshots.incoming(), dir.path().join(".random.tmp")];
        for path in incomplete.iter().chain([&snapshots.path(5)]) {
            fs::write(path, "half").unwrap();
        }
        Snapshots::open(dir.path().to_owned()).unwrap();
        let partial = File::open(snapshots.incoming()).unwrap();
        let written_at = partial.metadata().unwrap().modified().unwrap();
        partial.set_modified(written_at - 2 * PARTIAL_KEPT_FOR).unwrap();
        Snapshots::open(dir.path().to_owned()).unwrap();
        assert!(incomplete.iter().all(|path| !path.exists()) && snapshots.path(5).exists());
    }

    #[test]
    fn retries_become_rarer_until_a_snapshot_succeeds() {
        let failure = SnapshotFailure::default();
        let retry_after = || failure.last.lock().as_ref().unwrap().retry_after;
        assert_eq!((failure.error(), failure.is_retry_due()), (None, None));
        failure.record(&"no space");
        assert_eq!(retry_after(), FIRST_RETRY);
        for _ in 0..10 {
            failure.record(&"no space");
        }
        assert_eq!(retry_after(), MAX_RETRY);
        assert_eq!(failure.is_retry_due(), Some(false));
        failure.clear();
        assert_eq!(failure.error(), None);
        failure.record(&"no space");
        assert_eq!(retry_after(), FIRST_RETRY);
    }
}
