//! Limits the size of the log, and keeps a snapshot that replaces the purged entries.

use std::collections::VecDeque;
use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use openraft::async_runtime::WatchReceiver;
use portcullis_store::disk::is_mostly_waste;
use portcullis_store::journal::Journal;
use portcullis_store::{Store, StoreError};
use tokio::task::spawn_blocking;
use tokio::time::MissedTickBehavior;

use super::settings::Settings;
use super::snapshots::Snapshots;
use super::types::{Raft, revision};

const INTERVAL: Duration = Duration::from_millis(250);
/// The log is measured and purged in segments of at most this size, or of one larger entry.
const SEGMENT_BYTES: u64 = 1 << 20;
/// About this much of the log is purged in each interval. Writes wait for a purge, and a gigabyte at once takes seconds.
const PURGE_BYTES: u64 = 16 << 20;
/// Writing a snapshot up to this size costs too little to put it off.
const SMALL_SNAPSHOT_BYTES: u64 = 8 << 20;

/// The last revision that was purged from the log, that is in the snapshot, and that was applied.
struct LogRevisions {
    purged: u64,
    snapshot: u64,
    applied: u64,
}

impl LogRevisions {
    fn of(raft: &Raft) -> Self {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        Self {
            purged: revision(metrics.purged.as_ref()),
            snapshot: revision(metrics.snapshot.as_ref()),
            applied: revision(metrics.last_applied.as_ref()),
        }
    }
}

/// Consecutive entries of the log.
#[derive(Clone, Copy)]
struct Segment {
    /// The revision of the last entry.
    end: u64,
    bytes: u64,
}

/// The sizes of the applied entries that the journal keeps, oldest first.
#[derive(Default)]
struct LogSizes {
    segments: VecDeque<Segment>,
}

impl LogSizes {
    /// Measures the entries up to the revision `applied`, and forgets those up to `purged`.
    async fn update(&mut self, journal: &Journal, purged: u64, applied: u64, segment_bytes: usize) -> io::Result<()> {
        self.segments.retain(|segment| segment.end > purged);
        loop {
            let journal = journal.clone();
            // The revision of an entry is the index of the next one.
            let next = self.segments.back().map_or(purged, |segment| segment.end);
            if next >= applied {
                return Ok(());
            }
            let entries = spawn_blocking(move || journal.read(next..applied, segment_bytes)).await??;
            let Some((last, _)) = entries.last() else { return Ok(()) };
            self.segments.push_back(Segment {
                end: last + 1,
                bytes: entries.iter().map(|(_, bytes)| bytes.len() as u64).sum(),
            });
        }
    }

    fn bytes_after(&self, revision: u64) -> u64 {
        let later = self.segments.iter().filter(|segment| segment.end > revision);
        later.map(|segment| segment.bytes).sum()
    }

    /// The revision up to which the next step may purge, if everything up to `wanted` is to go.
    fn purge_step_end(&self, wanted: u64) -> u64 {
        let mut bytes = 0;
        for segment in &self.segments {
            bytes += segment.bytes;
            if bytes >= PURGE_BYTES {
                return segment.end.min(wanted);
            }
        }
        wanted
    }

    /// The last revision that is followed by at least `kept_bytes`; 0 if there is none.
    fn surplus_end(&self, kept_bytes: u64) -> u64 {
        let mut later = 0;
        for segment in self.segments.iter().rev() {
            if later >= kept_bytes {
                return segment.end;
            }
            later += segment.bytes;
        }
        0
    }
}

/// The largest size that the state has had since a snapshot. That snapshot and the log after it still hold so much data.
#[derive(Default)]
struct PeakState {
    snapshot: u64,
    bytes: u64,
}

impl PeakState {
    fn since(&mut self, snapshot: u64, state_bytes: u64) -> u64 {
        if snapshot != self.snapshot {
            *self = Self { snapshot, bytes: 0 };
        }
        self.bytes = self.bytes.max(state_bytes);
        self.bytes
    }
}

/// Whether the log after the last snapshot calls for a new one. A large snapshot waits until the log is as large, so that the work for
/// each write does not grow with the number of users.
fn is_log_long(entries: u64, log_bytes: u64, snapshot_bytes: u64, settings: &Settings) -> bool {
    (entries >= settings.snapshot_entries.max(1) || log_bytes >= settings.snapshot_bytes.max(1))
        && (snapshot_bytes <= SMALL_SNAPSHOT_BYTES || log_bytes >= snapshot_bytes)
}

/// Purges the log that the snapshot replaces. Up to `keep_entries` within the newest `snapshot_bytes` stay, for followers that lag a little
/// or are loading a snapshot. Takes a snapshot when the log is long, when most of the state or the copy of a site was deleted, when the file of the last one is
/// gone, and when the retry of a failed one is due. Runs until consensus ends.
pub(super) async fn run(raft: Raft, journal: Journal, store: Store, snapshots: Snapshots, settings: Settings) {
    let max_bytes = settings.snapshot_bytes;
    let segment_bytes = usize::try_from(SEGMENT_BYTES.min(max_bytes / 8)).unwrap_or(usize::MAX);
    let mut sizes = LogSizes::default();
    let mut peak = PeakState::default();
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        // The folder may now hold the files of another node.
        if journal.is_displaced() {
            continue;
        }
        let LogRevisions { purged, applied, .. } = LogRevisions::of(&raft);
        if let Err(error) = sizes.update(&journal, purged, applied, segment_bytes).await {
            tracing::warn!(%error, "size of the log not measured");
        }

        // The revisions are read again, because measuring takes long after a start.
        let LogRevisions { purged, snapshot, .. } = LogRevisions::of(&raft);
        let file = tokio::fs::metadata(snapshots.path(snapshot)).await;
        let is_missing = snapshot > 0
            && file
                .as_ref()
                .is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        let state_bytes = store.state_bytes();
        // A follower that lacks more than the whole state is better served by a snapshot.
        let kept_bytes = max_bytes.min(state_bytes.max(SMALL_SNAPSHOT_BYTES));
        let surplus_by_size = sizes.surplus_end(kept_bytes).min(snapshot);
        let surplus_by_count = snapshot.saturating_sub(settings.keep_entries);
        let erased_before = store.erased_before().unwrap_or(0);
        let surplus_end = surplus_by_size.max(surplus_by_count).max(erased_before.min(snapshot));
        let purge_end = sizes.purge_step_end(surplus_end);
        // Steps that queue up behind a slow commit would become one large commit.
        let may_purge = !is_missing && store.database_error().is_none() && journal.stalled_for() < INTERVAL;
        if may_purge && purge_end > purged && raft.trigger().purge_log(purge_end - 1).await.is_err() {
            return;
        }

        let is_due = match snapshots.failure.is_retry_due() {
            Some(is_due) => is_due,
            None if is_missing => {
                tracing::warn!(revision = snapshot, "snapshot file missing; writing a new one");
                true
            }
            None => {
                let entries = applied.saturating_sub(snapshot);
                let file_bytes = file.map_or(0, |file| file.len());
                let largest = peak.since(snapshot, state_bytes).max(file_bytes);
                let has_shrunk = entries > 0 && is_mostly_waste(largest, state_bytes);
                has_shrunk
                    || snapshot < erased_before
                    || is_log_long(entries, sizes.bytes_after(snapshot), file_bytes, &settings)
            }
        };
        if is_due && applied > 0 && raft.trigger().snapshot().await.is_err() {
            return;
        }
    }
}

/// The size of a snapshot file of this node, if the file is intact. A damaged file is renamed, so that [`run`] replaces it.
pub(super) async fn check_file(path: PathBuf) -> Option<u64> {
    let check = move || {
        let bytes = File::open(&path).and_then(|file| file.metadata()).ok()?.len();
        let Err(error) = Store::verify_snapshot(&path) else {
            return Some(bytes);
        };
        let is_damaged = matches!(error, StoreError::Damaged { .. });
        let renamed = is_damaged && fs::rename(&path, path.with_extension("damaged")).is_ok();
        tracing::warn!(path = %path.display(), %error, renamed, "snapshot file not readable");
        None
    };
    spawn_blocking(check).await.ok().flatten()
}

#[cfg(test)]
mod tests {
    use super::{LogSizes, Segment, Settings, is_log_long};

    #[test]
    fn a_large_snapshot_is_replaced_only_when_the_log_is_as_large() {
        let is_long = |entries, log_mib: u64, snapshot_mib: u64| {
            is_log_long(entries, log_mib << 20, snapshot_mib << 20, &Settings::default())
        };
        assert!(!is_long(49_999, 63, 0) && is_long(50_000, 1, 8) && is_long(1, 64, 8));
        assert!(!is_long(900_000, 499, 500) && is_long(1, 500, 500));
    }

    #[test]
    fn a_long_log_is_purged_in_steps_and_a_short_one_at_once() {
        let log_of = |mib: u64| LogSizes {
            segments: (1..=mib)
                .map(|number| Segment {
                    end: 100 * number,
                    bytes: 1 << 20,
                })
                .collect(),
        };
        assert_eq!(log_of(1000).purge_step_end(90_000), 1600);
        assert_eq!(log_of(1000).purge_step_end(250), 250);
        assert_eq!(log_of(3).purge_step_end(295), 295);
    }
}
