//! openraft's state machine, implemented by the store.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::{FutureExt as _, Stream, StreamExt as _};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use parking_lot::Mutex;
use portcullis_store::journal::Journal;
use portcullis_store::{
    AppliedState, Command, CommittedEntry, NEWEST_VERSION, Outcome, Payload, PendingSnapshot, Store, check_version,
    command,
};

use super::snapshots::{Snapshot, Snapshots};
use super::types::{LogId, RaftEntry, SnapshotMeta, StoredMembership, TypeConfig, decode_optional, encode, revision};
use super::{log_store, snapshots};

/// Committed entries are applied in runs, each as one batch of the store. These are the limits of a run.
const MAX_ENTRIES: usize = 1024;
/// Decoded commands and their changes take several times these bytes of memory.
const MAX_BYTES: usize = 1 << 20;
/// A run up to this size takes less than a millisecond, so it is not worth two changes of thread.
const QUICK_BYTES: usize = 32 << 10;

#[derive(Clone)]
pub(super) struct StateMachine {
    store: Store,
    journal: Journal,
    snapshots: Snapshots,
    /// The snapshot that followers get.
    current: Arc<Mutex<Option<Snapshot>>>,
}

pub(super) struct SnapshotTask {
    machine: StateMachine,
    /// `None` if another snapshot is being written.
    pending: Option<PendingSnapshot>,
    /// Whether openraft stops without this snapshot.
    is_required: bool,
}

impl StateMachine {
    pub(super) async fn open(store: Store, journal: Journal, snapshots: Snapshots) -> io::Result<Self> {
        let machine = Self {
            store,
            journal,
            snapshots,
            current: Arc::default(),
        };
        let opened = machine.clone();
        blocking(move || opened.load_snapshot()).await?;
        if let Some(applied) = snapshots::meta(&machine.store.applied())?.last_log_id {
            log_store::align_with_state(&machine.journal, applied).await?;
        }
        Ok(machine)
    }

    /// Finds the newest snapshot. Fails if entries are missing between the state and the log, because the node would apply the rest
    /// of the log to a wrong state.
    fn load_snapshot(&self) -> io::Result<()> {
        let snapshot = self.snapshots.newest()?;
        let in_snapshot = snapshot
            .as_ref()
            .and_then(|snapshot| snapshot.meta.last_log_id.as_ref());
        let applied = self.store.applied().index.max(revision(in_snapshot));
        let purged: Option<LogId> = decode_optional(self.journal.contents()?.purged.as_ref())?;
        let purged = revision(purged.as_ref());
        if applied < purged {
            let why = format!(
                "the state ends at entry {applied}, the journal begins after entry {purged}, and no intact snapshot fills the gap: \
                 remove this node from the cluster, empty its data folder except `secrets`, and add it with a new id"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        if let Some(snapshot) = snapshot {
            self.set_current(snapshot);
        }
        // If a crash has cut the log short, it is purged up to the applied entry. Then only the store has these entries.
        self.store.checkpoint().map_err(io::Error::other)
    }

    /// Ignores an older snapshot: a newer one may have been installed while it was written, and the log between them is gone.
    fn set_current(&self, new: Snapshot) {
        let mut current = self.current.lock();
        if current
            .as_ref()
            .is_none_or(|current| current.meta.last_log_id <= new.meta.last_log_id)
        {
            *current = Some(new);
        }
    }

    /// Passes over the commands that the journal had at the start.
    #[cfg(feature = "planted-faults")]
    fn skip_replay(&self, entries: &mut [CommittedEntry]) {
        static END: std::sync::OnceLock<u64> = std::sync::OnceLock::new();
        let last = || self.journal.contents().ok()?.last.map(|(index, _)| index);
        let end = *END.get_or_init(|| last().unwrap_or(0));
        if std::env::var("PLANTED_FAULT").is_ok_and(|fault| fault == "skip-replay") {
            for entry in entries.iter_mut().filter(|entry| entry.index <= end) {
                if matches!(&entry.payload, Payload::Command(envelope) if envelope.command.is_quick()) {
                    entry.payload = Payload::Blank;
                }
            }
        }
    }

    /// Applies a small run on this thread if the store can do that at once, and any other run on a thread that may block.
    async fn apply_run(&self, entries: Vec<CommittedEntry>, bytes: usize) -> io::Result<Vec<Outcome>> {
        if bytes <= QUICK_BYTES
            && let Some(applied) = self.store.try_apply(&entries)
        {
            return applied.map_err(io::Error::other);
        }
        let store = self.store.clone();
        blocking(move || store.apply(&entries).map_err(io::Error::other)).await
    }

    async fn begin_snapshot(&self) -> Option<PendingSnapshot> {
        let store = self.store.clone();
        blocking(move || Ok(store.begin_snapshot())).await.ok()?
    }

    fn write_snapshot(&self, pending: PendingSnapshot) -> io::Result<Snapshot> {
        let path = self.snapshots.path(pending.applied().index);
        let cluster_id = self.journal.identity().cluster_id.unwrap_or_default();
        let applied = pending.applied().clone();
        self.snapshots.create_folder()?;
        if !self.store.has_space_for_snapshot() {
            self.snapshots.keep_newest(1);
        }
        pending.write(&path, &cluster_id).map_err(io::Error::other)?;
        // `compaction` purges the log after this, unless the store has recorded an error. The file serves as a backup in any case.
        let _recorded = self.store.checkpoint();
        let current = snapshots::snapshot(&applied, path)?;
        self.set_current(current.clone());
        self.snapshots.failure.clear();
        self.prune_snapshots();
        Ok(current)
    }

    fn prune_snapshots(&self) {
        self.snapshots.prune();
        if self.store.erased_before().is_some() {
            self.snapshots.keep_newest(1);
        }
    }

    /// Offers a snapshot without a file. Followers cannot get it until the next attempt to write one has succeeded.
    fn offer_without_file(&self, applied: &AppliedState) -> io::Result<Snapshot> {
        let current = snapshots::snapshot(applied, self.snapshots.path(applied.index))?;
        self.set_current(current.clone());
        Ok(current)
    }

    /// The file was checked when it was received.
    fn install(&self, announced: &SnapshotMeta, file: &Path) -> io::Result<()> {
        let path = self.snapshots.keep(file, revision(announced.last_log_id.as_ref()))?;
        let loaded = self.snapshots.loaded().take();
        let loaded = match loaded {
            Some(loaded) => loaded,
            None => self.store.load(&path).map_err(io::Error::other)?,
        };
        let header = self.store.replace(loaded).map_err(io::Error::other)?;
        let installed = snapshots::snapshot(&header.applied, path)?;
        if installed.meta != *announced {
            let why = format!("the snapshot is {}, announced was {announced}", installed.meta);
            return Err(io::Error::other(why));
        }
        self.set_current(installed);
        self.snapshots.failure.clear();
        self.prune_snapshots();
        Ok(())
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = PathBuf;
    type SnapshotBuilder = SnapshotTask;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let meta = snapshots::meta(&self.store.applied())?;
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<Strm>(&mut self, mut stream: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        while let Some(first) = stream.next().await {
            let mut entries = Vec::new();
            let mut responders = Vec::new();
            let mut bytes = 0;
            let mut next = Some(first);
            while let Some(item) = next {
                let (entry, responder) = item?;
                let entry = log_store::complete(&self.journal, entry)?;
                if let EntryPayload::Normal(proposal) = &entry.payload {
                    bytes += proposal.len();
                }
                entries.push(CommittedEntry {
                    has_caller: responder.is_some(),
                    ..store_entry(entry)?
                });
                responders.push(responder);
                let is_full = entries.len() >= MAX_ENTRIES || bytes >= MAX_BYTES;
                // The run does not wait for further entries.
                next = if is_full {
                    None
                } else {
                    stream.next().now_or_never().flatten()
                };
            }
            #[cfg(feature = "planted-faults")]
            self.skip_replay(&mut entries);
            let outcomes = self.apply_run(entries, bytes).await?;
            for (responder, outcome) in responders.into_iter().zip(outcomes) {
                if let Some(responder) = responder {
                    responder.send(outcome);
                }
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotTask> {
        let pending = self.begin_snapshot().await?;
        Some(SnapshotTask {
            machine: self.clone(),
            pending: Some(pending),
            is_required: force,
        })
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotTask {
        SnapshotTask {
            machine: self.clone(),
            pending: self.begin_snapshot().await,
            is_required: true,
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: PathBuf) -> io::Result<()> {
        let machine = self.clone();
        let meta = meta.clone();
        blocking(move || machine.install(&meta, &snapshot)).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.current.lock().clone())
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotTask {
    type SnapshotData = PathBuf;

    /// openraft stops the node if this fails, so a snapshot that cannot be written is recorded, and `compaction` tries again.
    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let busy = || io::Error::other("another snapshot is being written");
        let pending = self.pending.take().ok_or_else(busy)?;
        let machine = self.machine.clone();
        let applied = pending.applied().clone();
        match blocking(move || machine.write_snapshot(pending)).await {
            Ok(written) => Ok(written),
            Err(error) => {
                self.machine.snapshots.failure.record(&error);
                if self.is_required {
                    return self.machine.offer_without_file(&applied);
                }
                // openraft ignores an empty snapshot, because the present one is newer.
                Ok(Snapshot {
                    meta: SnapshotMeta::default(),
                    snapshot: PathBuf::new(),
                })
            }
        }
    }
}

/// A command that cannot be decoded stops the node: it is from a newer version, and without it this node would differ from others.
pub(super) fn store_entry(entry: RaftEntry) -> io::Result<CommittedEntry> {
    let payload = match entry.payload {
        EntryPayload::Blank => Payload::Blank,
        EntryPayload::Normal(proposal) => {
            let envelope = Box::new(proposal.envelope()?);
            if let Command::SetClusterVersion(command::SetClusterVersion(version)) = envelope.command {
                check_version(version, NEWEST_VERSION).map_err(io::Error::other)?;
            }
            Payload::Command(envelope)
        }
        EntryPayload::Membership(membership) => {
            Payload::Membership(encode(&StoredMembership::new(Some(entry.log_id), membership))?)
        }
    };
    Ok(CommittedEntry {
        index: revision(Some(&entry.log_id)),
        position: encode(&entry.log_id)?,
        payload,
        has_caller: true,
    })
}

/// Runs blocking work on another thread. A panic becomes an error, which stops the node.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    let result = tokio::task::spawn_blocking(work).await;
    result.unwrap_or_else(|panic| Err(io::Error::other(panic)))
}

#[cfg(test)]
mod tests {
    use portcullis_store::journal;
    use tempfile::TempDir;

    use super::*;

    #[tokio::test]
    async fn an_installed_snapshot_is_not_replaced_by_an_older_one() {
        let dir = TempDir::new().unwrap();
        let journal = Journal::open(&dir.path().join("journal"), 1, &journal::Settings::default()).unwrap();
        let opened = Store::open(
            &dir.path().join("store"),
            1,
            None,
            &portcullis_store::Settings::default(),
        );
        let snapshots = Snapshots::open(dir.path().join("snapshots")).unwrap();
        let mut machine = StateMachine::open(opened.unwrap().0, journal, snapshots).await.unwrap();
        let at = |index| Snapshot {
            meta: SnapshotMeta {
                last_log_id: Some(openraft::testing::log_id::<TypeConfig>(1, 1, index)),
                ..SnapshotMeta::default()
            },
            snapshot: PathBuf::new(),
        };
        for index in [5, 9, 7] {
            machine.set_current(at(index));
        }
        assert_eq!(machine.get_current_snapshot().await.unwrap().unwrap().meta, at(9).meta);
    }
}
