//! The handle on the applied state of this node.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use arc_swap::{ArcSwap, Guard};
use parking_lot::{Mutex, MutexGuard};
use portcullis_model::auth::{
    AuthenticatorFeed, AuthenticatorKey, AuthenticatorRecord, ChainRules, ClusterKey, ClusterSettings, KeyRing,
    PublicFiles, SharedKeys, UserDirectory, UserOwner, UserRecord,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::error::StoreError;
use super::sites::CopiedChain;
use crate::disk::Disk;
use crate::reads::user_list::{UserPage, UserQuery, list_users};
use crate::snapshots::pending_snapshot::PendingSnapshot;
use crate::snapshots::snapshot_file::{SnapshotHeader, SnapshotReader};
use crate::state::data_dir::DataDir;
use crate::state::view::{AppliedState, View};
use crate::state::writer::{AppliedRun, Writer};
use crate::state::{data_dir, key};
use crate::writes::entry::CommittedEntry;
use crate::writes::reply::Outcome;

/// Limits of the store.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Memory that sled may use to cache pages, in bytes (it takes about half as much again).
    pub cache_bytes: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self { cache_bytes: 16 << 20 }
    }
}

/// The facts of a journal that the state must match.
#[derive(Clone, Copy, Debug)]
pub struct JournalFacts {
    /// `None` without a journal: the state of any node is accepted.
    pub incarnation: Option<u64>,
    /// The number of entries that were purged.
    pub first_index: u64,
}

/// The applied state of this node. Cheap to clone. Everything is read from memory.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
}

struct Inner {
    writer: Mutex<Writer>,
    /// The writer's view, without its lock.
    view: ArcSwap<View>,
    applied: watch::Sender<u64>,
    authenticators: watch::Sender<u64>,
    disk: OnceLock<Disk>,
    was_rebuilt: bool,
    /// The folder is dropped last, because its lock protects the database.
    dir: DataDir,
}

/// The state of a snapshot in a database of its own. It is deleted when it is dropped, unless [`Store::replace`] uses it.
pub struct LoadedSnapshot {
    header: SnapshotHeader,
    pub(super) writer: Writer,
}

impl Drop for Inner {
    /// A snapshot that is still being written must not keep the folder from being opened again.
    fn drop(&mut self) {
        // The log has these changes too, so an error loses nothing.
        let _ = self.writer.get_mut().behind.flush();
        self.view.load().database.close();
    }
}

impl Store {
    /// Opens or creates the folder. A damaged database, or one that is older than `snapshot`, is replaced by the snapshot's state;
    /// the reason is returned. The damaged one is kept beside it. Blocking.
    pub fn open(
        dir: &Path,
        incarnation: u64,
        snapshot: Option<&Path>,
        settings: &Settings,
    ) -> Result<(Self, Option<String>), StoreError> {
        let journal = JournalFacts {
            incarnation: Some(incarnation),
            first_index: 0,
        };
        Self::open_beside(dir, journal, snapshot, settings)
    }

    /// Copies the folder of a stopped node to `copy`, and opens that. The source does not change. Blocking.
    pub fn open_copy(
        source: &Path,
        copy: &Path,
        journal: JournalFacts,
        snapshot: Option<&Path>,
        settings: &Settings,
    ) -> Result<Self, StoreError> {
        data_dir::copy(source, copy)?;
        let (store, _damage) = Self::open_beside(copy, journal, snapshot, settings)?;
        Ok(store)
    }

    /// Whether a store was ever opened in this folder. Blocking.
    pub fn exists(dir: &Path) -> bool {
        data_dir::has_database(dir)
    }

    /// Like [`Self::open`]. The database is replaced only if the snapshot and the journal together have all its entries.
    pub fn open_beside(
        dir: &Path,
        journal: JournalFacts,
        snapshot: Option<&Path>,
        settings: &Settings,
    ) -> Result<(Self, Option<String>), StoreError> {
        let dir = DataDir::open(dir, journal.incarnation, settings.cache_bytes)?;
        let (writer, damage) = Writer::open(&dir, snapshot, journal.first_index)?;
        let inner = Inner {
            applied: watch::Sender::new(writer.view.applied.load().index),
            authenticators: watch::Sender::new(0),
            view: ArcSwap::new(Arc::clone(&writer.view)),
            writer: Mutex::new(writer),
            disk: OnceLock::new(),
            was_rebuilt: damage.is_some(),
            dir,
        };
        Ok((Self { inner: Arc::new(inner) }, damage))
    }

    /// Whether the database was replaced at the start, so that the store can be far behind the log at first.
    pub fn was_rebuilt(&self) -> bool {
        self.inner.was_rebuilt
    }

    /// From now on snapshots are only written and loaded while this disk has space for them.
    pub fn watch_disk(&self, disk: Disk) {
        let _ = self.inner.disk.set(disk);
    }

    /// Applies committed entries and returns an outcome for each. The result depends only on the state and the entries.
    /// Blocking.
    pub fn apply(&self, entries: &[CommittedEntry]) -> Result<Vec<Outcome>, StoreError> {
        let mut writer = self.inner.writer.lock();
        let mut outcomes = Vec::with_capacity(entries.len());
        for run in entries.chunk_by(|one, next| one.switch().is_none() && next.switch().is_none()) {
            outcomes.extend(self.apply_with(&mut writer, run)?);
        }
        Ok(outcomes)
    }

    /// Like [`Self::apply`], for a few entries, on a thread that must not block. `None` if it would have to, or would take long.
    pub fn try_apply(&self, entries: &[CommittedEntry]) -> Option<Result<Vec<Outcome>, StoreError>> {
        let mut writer = self.inner.writer.try_lock()?;
        if !writer.behind.has_room() || !entries.iter().all(CommittedEntry::is_quick) {
            return None;
        }
        Some(self.apply_with(&mut writer, entries))
    }

    fn apply_with(&self, writer: &mut Writer, entries: &[CommittedEntry]) -> Result<Vec<Outcome>, StoreError> {
        let before = Arc::clone(&writer.view);
        let AppliedRun {
            outcomes,
            authenticators_changed,
            writes,
        } = writer.apply(entries)?;
        let is_replaced = !Arc::ptr_eq(&before, &writer.view);
        if is_replaced || authenticators_changed {
            // Under this lock, no login gets the new view with the old chains.
            self.inner.authenticators.send_if_modified(|version| {
                self.inner.view.store(Arc::clone(&writer.view));
                *version += u64::from(authenticators_changed);
                authenticators_changed
            });
        }
        self.inner.applied.send_replace(writer.view.applied.load().index);
        // The memory of a replaced view is freed before sled needs more.
        drop(before);
        writer.save(writes);
        Ok(outcomes)
    }

    /// Nothing is applied until the result is dropped. Blocking.
    pub(super) fn pause_writes(&self) -> MutexGuard<'_, Writer> {
        self.inner.writer.lock()
    }

    /// Begins a snapshot of the present state. `None` while another one is being written. Blocking.
    pub fn begin_snapshot(&self) -> Option<PendingSnapshot> {
        self.inner.writer.lock().begin_snapshot(self.inner.disk.get().cloned())
    }

    /// Writes a snapshot of a store that no node uses. Blocking.
    pub fn write_snapshot(&self, path: &Path, cluster_id: &str) -> Result<(), StoreError> {
        let busy = || StoreError::io("write a snapshot")(std::io::ErrorKind::ResourceBusy.into());
        self.begin_snapshot().ok_or_else(busy)?.write(path, cluster_id)
    }

    /// Checks a whole snapshot file. Blocking.
    pub fn verify_snapshot(path: &Path) -> Result<SnapshotHeader, StoreError> {
        Ok(SnapshotReader::open(path)?.header)
    }

    /// Loads a snapshot into a new database, without using it yet. One at a time. Blocking.
    pub fn load(&self, path: &Path) -> Result<LoadedSnapshot, StoreError> {
        let snapshot = SnapshotReader::open(path)?;
        let header = snapshot.header.clone();
        let writer = Writer::build(&self.inner.dir, Some(snapshot), self.inner.disk.get())?;
        Ok(LoadedSnapshot { header, writer })
    }

    /// Replaces the state. Readers see the old state or the new one, never a mixture. Blocking.
    pub fn replace(&self, loaded: LoadedSnapshot) -> Result<SnapshotHeader, StoreError> {
        let mut writer = self.inner.writer.lock();
        loaded.writer.view.set_root_keys(writer.view.root_keys.load_full())?;
        loaded.writer.make_current(&self.inner.dir)?;
        self.inner.view.store(Arc::clone(&loaded.writer.view));
        let old = std::mem::replace(&mut *writer, loaded.writer);
        old.view.database.set_temporary(true);
        self.inner.authenticators.send_modify(|version| *version += 1);
        self.inner.applied.send_replace(loaded.header.applied.index);
        drop(old);
        writer.read_blocks()?;
        Ok(loaded.header)
    }

    /// Makes everything applied so far durable. Must be called before the log is purged. Blocking.
    pub fn checkpoint(&self) -> Result<(), StoreError> {
        let sync = self.inner.writer.lock().behind.syncer();
        sync()
    }

    /// Why the database takes no more changes. The state is then only in memory, until the next start builds it from the log.
    pub fn database_error(&self) -> Option<String> {
        self.view().database.failure.get().cloned()
    }

    /// Syncs and closes the database, so that the folder can be opened again. Blocking.
    pub fn close(&self) -> Result<(), StoreError> {
        let writer = self.inner.writer.lock();
        let sync = writer.behind.syncer();
        sync()?;
        self.inner.dir.save_clean_marker(&writer.meta()?)?;
        writer.view.database.close();
        self.inner.dir.unlock();
        Ok(())
    }

    /// Sets the keys with which this node tries to decrypt the key ring. Blocking.
    pub fn set_root_keys(&self, keys: Vec<ClusterKey>) -> Result<(), StoreError> {
        self.inner.writer.lock().view.set_root_keys(Arc::new(keys))?;
        self.inner.authenticators.send_modify(|version| *version += 1);
        Ok(())
    }

    pub fn applied(&self) -> AppliedState {
        AppliedState::clone(&self.view().applied.load())
    }

    pub fn watch_applied(&self) -> watch::Receiver<u64> {
        self.inner.applied.subscribe()
    }

    /// Follows [`AuthenticatorFeed::authenticators_version`].
    pub fn watch_authenticators(&self) -> watch::Receiver<u64> {
        self.inner.authenticators.subscribe()
    }

    /// A page of users. Blocking.
    pub fn users(&self, query: &UserQuery) -> Result<UserPage, StoreError> {
        list_users(&self.inner.view.load_full(), query)
    }

    pub fn user_count(&self) -> u64 {
        self.view().blocks.count(&[key::USERS])
    }

    /// The users of one namespace, or those without one.
    pub fn users_of(&self, owner: &UserOwner) -> u64 {
        self.view().blocks.count(&key::users_of(owner))
    }

    pub fn authenticator(&self, key: &AuthenticatorKey) -> Option<AuthenticatorRecord> {
        let decoded = self.view().decoded.load_full();
        decoded.authenticators.iter().find(|record| record.key == *key).cloned()
    }

    pub fn has_authenticator_of(&self, owner: &UserOwner) -> bool {
        let decoded = self.view().decoded.load();
        let chain = decoded.authenticator_states.get(owner.chain());
        chain.is_some_and(|states| states.contains_key(owner.authenticator_id()))
    }

    pub fn settings(&self) -> Arc<ClusterSettings> {
        Arc::clone(&self.view().decoded.load().settings)
    }

    pub fn chain_rules(&self, chain: &str) -> Arc<ChainRules> {
        let decoded = self.view().decoded.load();
        decoded.chain_rules.get(chain).cloned().unwrap_or_default()
    }

    pub fn is_retired(&self, node_id: u64) -> bool {
        let key = key::numbered(key::RETIRED_NODES, &[node_id]);
        self.view().read(&key, |record| record.is_some())
    }

    /// Whether a node may get a vote. `None` if its admission is not recorded.
    pub fn may_vote(&self, node_id: u64, incarnation: u64) -> Option<bool> {
        self.get(&key::numbered(key::ADMITTED_NODES, &[node_id, incarnation]))
    }

    pub fn is_join_secret_revoked(&self, hash: &[u8; 32]) -> bool {
        self.view()
            .read(&key::revoked_join_secret(hash), |record| record.is_some())
    }

    /// Whether the authenticator was already filled from this file.
    pub fn is_bootstrapped(&self, key: &AuthenticatorKey, source: &str) -> bool {
        let sources: Option<Vec<String>> = self.get(&key::bootstraps(key));
        sources.is_some_and(|sources| sources.iter().any(|done| done == source))
    }

    pub fn disk_bytes(&self) -> u64 {
        self.view_for_long().database.disk_bytes()
    }

    /// The bytes of all keys and records. A snapshot is compressed, and so is smaller.
    pub fn state_bytes(&self) -> u64 {
        self.view().size.bytes()
    }

    /// Whether a snapshot fits on the disk, however badly it compresses. Blocking.
    pub fn has_space_for_snapshot(&self) -> bool {
        let disk = self.inner.disk.get();
        disk.is_none_or(|disk| disk.check_snapshot_space(self.state_bytes()).is_ok())
    }

    /// A record that cannot be decoded was checked when it was written, so the memory is damaged. It counts as missing.
    pub(super) fn get<T: DeserializeOwned>(&self, key: &[u8]) -> Option<T> {
        let record = self.view().get(key);
        record.unwrap_or_else(|error| {
            tracing::error!(%error, "cannot decode a record in memory");
            None
        })
    }

    pub(super) fn list<T: DeserializeOwned>(&self, table: u8) -> Vec<T> {
        let records = self.view().list(table);
        records.unwrap_or_else(|error| {
            tracing::error!(%error, "cannot decode records in memory");
            Vec::new()
        })
    }

    pub(super) fn view(&self) -> Guard<Arc<View>> {
        self.inner.view.load()
    }

    pub(super) fn view_for_long(&self) -> Arc<View> {
        self.inner.view.load_full()
    }
}

impl UserDirectory for Store {
    fn user(&self, chain: &str, authenticator: &str, user_id: &str) -> Option<Arc<UserRecord>> {
        let key = key::user(chain, authenticator, user_id);
        let view = self.view();
        let mut user = self.get(&key)?;
        view.decoded.load().decrypt_user(&key, &mut user);
        Some(Arc::new(user))
    }

    fn has_user(&self, chain: &str, authenticator: &str, user_id: &str) -> bool {
        let key = key::user(chain, authenticator, user_id);
        self.view().read(&key, |record| record.is_some())
    }

    fn authenticator_revision(&self, key: &AuthenticatorKey) -> u64 {
        let decoded = self.view().decoded.load();
        let record = decoded.authenticators.iter().find(|record| record.key == *key);
        record.map_or(0, |record| record.revision)
    }

    fn has_users(&self, chain: &str, owner: &str) -> bool {
        if self.view().blocks.has_table(&key::user(chain, owner, "")) {
            return true;
        }
        // A login must not fall back from a namespace whose users only the centre has.
        self.partial_copy(chain)
            .is_some_and(|copy| copy.lists_namespace(UserOwner::from_stored(chain, owner).namespace()))
    }

    fn has_namespaces(&self, chain: &str, authenticator: &str) -> bool {
        if self.view().blocks.has_table(&key::namespaces_of(chain, authenticator)) {
            return true;
        }
        self.lacks_users(chain, authenticator) && self.site_limits().is_some_and(|copy| !copy.namespaces.is_empty())
    }

    fn is_copied(&self, chain: &str) -> bool {
        self.copied_chain().is_some_and(|copy| copy.scope.chain == chain)
    }

    fn lacks_users(&self, chain: &str, authenticator: &str) -> bool {
        self.partial_copy(chain)
            .is_some_and(|copy| copy.lacking_users.iter().any(|id| id == authenticator))
    }

    fn lacks_pins(&self, chain: &str, authenticator: &str) -> bool {
        let has_all = |copy: Arc<CopiedChain>| copy.with_all_pins.iter().any(|id| id == authenticator);
        self.lacks_users(chain, authenticator) && !self.site_limits().is_some_and(has_all)
    }

    fn sample(&self, chain: &str, authenticator: &str, count: usize) -> Vec<String> {
        let owner = key::user(chain, authenticator, "");
        let view = self.inner.view.load_full();
        let keys = view.users.sample(&view.blocks, &owner, count);
        let names = keys.iter().filter_map(|key| key::name_after(key, &owner));
        names.map(str::to_owned).collect()
    }
}

impl KeyRing for Store {
    fn shared_keys(&self) -> Option<Arc<SharedKeys>> {
        self.view().decoded.load().shared_keys.clone()
    }
}

impl AuthenticatorFeed for Store {
    fn authenticators(&self) -> Vec<AuthenticatorRecord> {
        self.view().decoded.load().authenticators.clone()
    }

    fn copied_files(&self, key: &AuthenticatorKey) -> PublicFiles {
        self.files_from_centre(key)
    }

    fn authenticators_version(&self) -> u64 {
        *self.inner.authenticators.borrow()
    }
}
