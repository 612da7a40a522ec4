//! Creates, opens and rotates the key ring, and encrypts old records with the newest data key.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use futures_util::future::join_all;
use portcullis_model::auth::{BoxFuture, Clock as _, ClusterKey};
use portcullis_store::{ClusterKeys, OpenKeys, WrappedKeys, WriteOptions, command};
use tokio::sync::{Mutex, RwLock};
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::key_rotation::is_over;
use super::root_keys::RootKeys;
use crate::background::ticks_every;
use crate::error::{ClusterError, require_accepted};
use crate::handle::{Cluster, Inner};
use crate::peers::broadcast::RequestError;
use crate::request::{PrepareRootKey, ReadRootKey};

const DATA_KEY_LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);
/// Old keys stay for writes that a lagging node has encrypted, for restored users, and to recognise the weaker hash of a user
/// in an import. With a rotation each month, this lasts for 40 years.
const KEPT_DATA_KEYS: usize = 500;
/// A node may have to run two commands.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(25);
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the sources of the root key are read again.
const SOURCE_INTERVAL: Duration = Duration::from_secs(1);
/// A command is run less often, because it may call a key service.
const COMMAND_INTERVAL: Duration = Duration::from_secs(300);
const COMMAND_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The root keys of this node, and what has last gone wrong with them.
pub(crate) struct KeyState {
    roots: Mutex<RootKeys>,
    /// The leader holds this lock for writing while records get another data key, and for reading while a command relies on their key.
    pub(crate) ciphertexts: RwLock<()>,
    /// The path of `root.key`, which reports need while `roots` is locked.
    pub(crate) root_file: PathBuf,
    /// Why the key ring was not opened or updated.
    pub(crate) ring_error: ArcSwapOption<String>,
    /// Why this node would not find the root key after a restart.
    pub(crate) source_error: ArcSwapOption<String>,
}

impl KeyState {
    pub(crate) fn new(roots: RootKeys) -> Self {
        Self {
            root_file: roots.file.clone(),
            roots: Mutex::new(roots),
            ciphertexts: RwLock::default(),
            ring_error: ArcSwapOption::empty(),
            source_error: ArcSwapOption::empty(),
        }
    }
}

/// A root key for which the sources need not be read again yet.
struct CheckedKey {
    key: ClusterKey,
    until: Instant,
}

/// The ids of the root key before and after a rotation.
#[derive(Debug)]
pub struct RootKeyRotation {
    pub previous_id: String,
    pub id: String,
    /// The members that have not answered.
    pub absent_nodes: Vec<u64>,
}

/// A root key that a majority of the voters has.
struct DistributedKey {
    key: ClusterKey,
    absent_nodes: Vec<u64>,
    /// Why members that answer do not have the key.
    refusals: Vec<String>,
}

pub(crate) fn random_key() -> Result<ClusterKey, ClusterError> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes)
        .map_err(|error| ClusterError::Refused(format!("no random bytes for a key: {error}")))?;
    Ok(ClusterKey::new(bytes))
}

fn missing_root_key(root: &ClusterKey, reasons: &[String]) -> ClusterError {
    ClusterError::Refused(format!(
        "not every node has the root key {}; {}",
        root.id(),
        reasons.join("; ")
    ))
}

/// Checks that this node would find its root key after a restart, until the cluster is dropped.
pub(crate) async fn keep_checking_sources(inner: Weak<Inner>) {
    let mut ticks = ticks_every(SOURCE_INTERVAL);
    let mut checked: Option<CheckedKey> = None;
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        // Under this lock no rotation replaces `root.key`.
        let roots = inner.keys.roots.lock().await;
        let Some(open) = inner.store.open_keys() else { continue };
        if let Some(checked) = &checked
            && checked.key == open.root
            && Instant::now() < checked.until
        {
            continue;
        }
        let error = roots.find(&open.root).await.err().map(Arc::new);
        if roots.runs_command() {
            let interval = if error.is_some() {
                COMMAND_RETRY_INTERVAL
            } else {
                COMMAND_INTERVAL
            };
            checked = Some(CheckedKey {
                key: open.root.clone(),
                until: Instant::now() + interval,
            });
        }
        let previous = inner.keys.source_error.swap(error.clone());
        if error != previous
            && let Some(error) = error
        {
            tracing::error!(%error, "root key would be missing after a restart");
        }
    }
}

impl Inner {
    /// The decrypted key ring, or why this node does not have it.
    pub(crate) fn open_keys(&self) -> Result<Arc<OpenKeys>, ClusterError> {
        self.store.open_keys().ok_or_else(|| {
            let state = match self.store.wrapped_keys() {
                Some(wrapped) => format!("SEALED: it needs the root key {}", wrapped.root_id),
                None => "the cluster has no keys yet".to_owned(),
            };
            ClusterError::NotReady(match &*self.keys.ring_error.load() {
                Some(error) => format!("{state} ({error})"),
                None => state,
            })
        })
    }
}

impl Cluster {
    /// Replaces the data key, and wraps the key ring with the key of `secrets.root_key`; for `auto` that is a new one. Fails unless
    /// a majority of the voters has that key, and so has every other member that answers.
    pub fn rotate_root_key<'a>(
        &'a self,
        options: &'a WriteOptions,
        is_compromised: bool,
    ) -> BoxFuture<'a, Result<RootKeyRotation, ClusterError>> {
        Box::pin(async move {
            let open = self.inner.open_keys()?;
            let distributed = self.distribute_root_key(random_key()?).await?;
            let root = distributed.key;
            if !distributed.refusals.is_empty() {
                return Err(missing_root_key(&root, &distributed.refusals));
            }
            // The leader may have finished encrypting old records in the meantime, which changes the version.
            let latest = self.inner.open_keys()?;
            // After another rotation, the nodes drop the key that this one has distributed.
            if latest.root != open.root {
                return Err(ClusterError::refused(
                    "another rotation has replaced the root key just now: try again",
                ));
            }
            let mut keys = latest.keys.clone();
            if is_compromised {
                keys.logins = random_key()?;
            }
            self.add_data_key(options, latest.wrapped.version, keys, &root).await?;
            Ok(RootKeyRotation {
                previous_id: open.root.id(),
                id: root.id(),
                absent_nodes: distributed.absent_nodes,
            })
        })
    }

    /// Makes sure that a majority of the voters has the next root key, so that it cannot be lost with this node. `auto_key` is used for `auto`.
    async fn distribute_root_key(&self, auto_key: ClusterKey) -> Result<DistributedKey, ClusterError> {
        let external = self
            .inner
            .keys
            .roots
            .lock()
            .await
            .load()
            .await
            .map_err(ClusterError::Refused)?;
        let root = external.clone().unwrap_or(auto_key);
        let request = PrepareRootKey {
            id: root.id(),
            key: external.is_none().then(|| root.clone()),
        };
        let membership = self.membership();
        let calls = membership.members.iter().map(|(&id, member)| {
            let request = request.clone().into();
            async move { (id, self.request(id, member, request, PREPARE_TIMEOUT).await) }
        });

        let mut holders = Vec::new();
        let mut absent_nodes = Vec::new();
        let mut refusals = Vec::new();
        for (id, response) in join_all(calls).await {
            match response {
                Ok(_) => holders.push(id),
                Err(RequestError::Silent(_)) => absent_nodes.push(id),
                Err(RequestError::Failed(why)) => refusals.push(format!("node {id}: {why}")),
            }
        }
        if !membership.has_majority(|id| holders.contains(&id)) {
            refusals.extend(absent_nodes.iter().map(|id| format!("node {id} does not answer")));
            return Err(missing_root_key(&root, &refusals));
        }
        Ok(DistributedKey {
            key: root,
            absent_nodes,
            refusals,
        })
    }

    /// Succeeds if this node has the root key with this id, also after a restart.
    pub(crate) async fn prepare_root_key(&self, id: &str, auto_key: Option<ClusterKey>) -> Result<(), String> {
        let mut roots = self.inner.keys.roots.lock().await;
        if let Some(own) = roots.load().await? {
            if own.id() != id {
                return Err(format!("its `secrets.root_key` is {}", own.id()));
            }
            return Ok(());
        }

        let Some(key) = auto_key else {
            return Err("its `secrets.root_key` is `auto`".to_owned());
        };
        if roots.stored.contains(&key) {
            return Ok(());
        }
        let mut keys = roots.stored.clone();
        keys.push(key);
        roots.save(keys).await
    }

    /// A key from `root.key`. Keys from other sources never leave the node.
    pub async fn stored_root_key(&self, id: &str) -> Result<ClusterKey, String> {
        let roots = self.inner.keys.roots.lock().await;
        let key = roots.stored.iter().find(|key| key.id() == id).cloned();
        key.ok_or_else(|| {
            "this node does not store the root key: read it from the source in `secrets.root_key`".to_owned()
        })
    }

    /// Does the next step that the key ring needs. `cursor` is the last record that was encrypted again.
    pub(crate) async fn maintain_key_ring(&self, cursor: &mut Vec<u8>) -> Result<(), ClusterError> {
        let stored = self.inner.store.wrapped_keys();
        let Some(open) = self.inner.store.open_keys() else {
            return match stored {
                Some(sealed) => self.unseal(sealed.root_id).await.map_err(ClusterError::Refused),
                None if self.is_leader() => self.create_key_ring().await,
                None => Ok(()),
            };
        };

        let wrapped = &open.wrapped;
        let system = WriteOptions::system();
        if self.is_leader() && wrapped.has_old_records {
            self.reencrypt(&open, cursor).await?;
        } else if self.is_leader() && is_over(wrapped.rotated_at, DATA_KEY_LIFETIME, self.inner.clock.now()) {
            self.add_data_key(&system, wrapped.version, open.keys.clone(), &open.root)
                .await?;
        }
        self.forget_replaced_root_keys(&open.root).await
    }

    /// Removes the keys before `current` from `root.key`. The keys after it may be about to be used.
    async fn forget_replaced_root_keys(&self, current: &ClusterKey) -> Result<(), ClusterError> {
        let mut roots = self.inner.keys.roots.lock().await;
        if let Some(replaced) = roots.stored.iter().position(|key| key == current)
            && replaced > 0
        {
            let kept = roots.stored.iter().skip(replaced).cloned().collect();
            roots.save(kept).await.map_err(ClusterError::Refused)?;
        }
        Ok(())
    }

    async fn create_key_ring(&self) -> Result<(), ClusterError> {
        let earlier = self.inner.keys.roots.lock().await.stored.last().cloned();
        let auto_key = match earlier {
            Some(key) => key,
            None => random_key()?,
        };
        let root = self.distribute_root_key(auto_key).await?.key;
        let keys = ClusterKeys {
            permanent: random_key()?,
            logins: random_key()?,
            data: Vec::new(),
        };
        self.add_data_key(&WriteOptions::system(), 0, keys, &root).await
    }

    /// Looks for the root key with this id: in the sources of this node, and for `auto` on the other nodes.
    async fn unseal(&self, id: String) -> Result<(), String> {
        let mut roots = self.inner.keys.roots.lock().await;
        let loaded = roots.load().await;
        if self.inner.store.open_keys().is_some() {
            return Ok(());
        }
        if let Some(own) = loaded? {
            return Err(format!("its `secrets.root_key` is {}", own.id()));
        }
        drop(roots);
        for (_, response) in self.broadcast(ReadRootKey { id }, FETCH_TIMEOUT).await {
            if let Ok(key) = response {
                let mut roots = self.inner.keys.roots.lock().await;
                let keys = [&[key], &roots.stored[..]].concat();
                return roots.save(keys).await;
            }
        }
        Err("no other node has sent it; check `secrets.root_key`".to_owned())
    }

    /// Replaces the key ring of this `version` by one with a new data key. Version 0 means that there is no ring yet.
    async fn add_data_key(
        &self,
        options: &WriteOptions,
        version: u32,
        mut keys: ClusterKeys,
        root: &ClusterKey,
    ) -> Result<(), ClusterError> {
        keys.data.insert(0, (version + 1, random_key()?));
        let wrapped = WrappedKeys {
            version,
            rotated_at: self.inner.clock.now(),
            has_old_records: version > 0,
            ..WrappedKeys::default()
        };
        self.write_key_ring(options, wrapped, &keys, root).await
    }

    /// Encrypts the next batch of old records with the newest data key. A whole pass without any ends the work.
    async fn reencrypt(&self, open: &Arc<OpenKeys>, cursor: &mut Vec<u8>) -> Result<(), ClusterError> {
        let store = self.inner.store.clone();
        let keys = Arc::clone(open);
        let after = std::mem::take(cursor);
        let is_whole_pass = after.is_empty();
        let records = spawn_blocking(move || {
            store
                .reencrypted_records(&keys, &after)
                .map_err(|error| error.to_string())
        });
        let records = records
            .await
            .unwrap_or_else(|panic| Err(panic.to_string()))
            .map_err(ClusterError::Refused)?;
        if let Some(last) = records.last() {
            cursor.clone_from(&last.key);
            self.write(&WriteOptions::system(), command::RewriteRecords(records))
                .await?;
        } else if is_whole_pass {
            let mut keys = open.keys.clone();
            let wrapped = WrappedKeys {
                has_old_records: false,
                ..open.wrapped.clone()
            };
            keys.data.truncate(KEPT_DATA_KEYS);
            self.write_key_ring(&WriteOptions::system(), wrapped, &keys, &open.root)
                .await?;
            tracing::info!("all records use the newest data key");
        }
        Ok(())
    }

    /// Writes the version after that of `wrapped`.
    async fn write_key_ring(
        &self,
        options: &WriteOptions,
        mut wrapped: WrappedKeys,
        keys: &ClusterKeys,
        root: &ClusterKey,
    ) -> Result<(), ClusterError> {
        wrapped.ciphertext = keys
            .encrypt(root)
            .ok_or_else(|| ClusterError::refused("cannot encrypt the key ring"))?;
        wrapped.version += 1;
        wrapped.root_id = root.id();
        require_accepted(self.write(options, command::SetKeyRing(wrapped)).await?)
    }
}
