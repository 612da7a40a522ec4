//! Makes a stopped node the only member of a new cluster, with the data of a backup or of a data folder.
//!
//! The new files are built beside the old ones, and one rename commits them. The node gets a new key and the cluster a new id, so
//! it refuses the members of the old cluster.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use zeroize::Zeroizing;

use super::storage::{
    ID_FILE, RESTORED, RESTORING, Storage, create_private_folder, finish_restore, node_id, remove_unfinished_restores,
};
use crate::auth::{Clock as _, ClusterKey, SystemClock};
use crate::cluster::{RootKeys, SecretsSettings};
use crate::config::Settings;
use crate::disk::write_private;
use crate::journal::Journal;
use crate::raft::{self, Member};
use crate::store::{Command, Envelope, NEWEST_VERSION, SNAPSHOT_FORMAT, Store, WriteOptions, check_version};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Checks a backup file, and describes it.
pub fn check_backup(file: &Path) -> Result<String> {
    let header = Store::verify_snapshot(file)?;
    Ok(format!(
        "cluster {}, revision {}, format {SNAPSHOT_FORMAT}",
        header.cluster_id, header.applied.index
    ))
}

/// Fails unless the root key from `key_source` decrypts the backup.
pub async fn check_root_key(file: &Path, key_source: &str) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (store, _) = Store::open(&folder.path().join("state"), 1, Some(file), &Default::default())?;
    load_root_key(&only_source(key_source), folder.path(), &store).await?;
    require_root_key(&store).map(drop)
}

/// A restore that has not changed the node yet. All methods block.
pub struct PendingRestore {
    /// What the source contains.
    pub description: String,
    pub cluster_id: String,
    data_dir: PathBuf,
    folder: TempDir,
    /// Its lock keeps the node from starting.
    _journal: Option<Journal>,
}

impl PendingRestore {
    /// `source` is a backup file or a data folder. `key_source` names its root key, if neither `settings` nor the folder has that.
    pub async fn prepare(mut settings: Settings, source: &Path, key_source: Option<&str>) -> Result<Self> {
        super::protect_secrets()?;
        let data_dir = settings.node.data_dir.clone();
        create_private_folder(&data_dir)?;
        if rustix::process::geteuid().is_root() && fs::metadata(&data_dir)?.uid() != 0 {
            return Err("run this as the user of the node: `runuser -u portcullis -- portcullis restore …`".into());
        }
        let (cluster, address) = (
            &settings.cluster,
            advertised(&settings.peer.advertise, &settings.peer.listen),
        );
        // The empty initial nodes would not find this one, and would form a cluster of their own.
        if !cluster.initial_nodes.is_empty() && cluster.initial_id(&address).is_none() {
            return Err(format!("add `{address}` to `cluster.initial_nodes` on all nodes first").into());
        }
        finish_restore(&data_dir)?;
        let is_in_place = fs::canonicalize(source)? == fs::canonicalize(&data_dir)?;
        let journal = open_journal(&settings, &data_dir)?;
        if !is_in_place && journal.as_ref().is_some_and(Journal::has_log) {
            return Err(format!(
                "`{}` already has the data of a cluster: move the folder away, or use an empty one",
                data_dir.display()
            )
            .into());
        }
        remove_unfinished_restores(&data_dir)?;
        let folder = tempfile::Builder::new().prefix(RESTORING).tempdir_in(&data_dir)?;
        let (new, copy) = (folder.path().join("new"), folder.path().join("new/copy"));
        ["identity", "snapshots", "audit"]
            .iter()
            .try_for_each(|name| create_private_folder(&new.join(name)))?;
        settings.node.data_dir.clone_from(&new);

        let (store, old_cluster) = if source.is_dir() {
            let log = if is_in_place {
                journal.clone()
            } else {
                open_journal(&settings, source)?
            };
            copy_node(
                &settings,
                source,
                &log.filter(Journal::has_log)
                    .ok_or("this is not the data folder of a member")?,
                &copy,
            )?
        } else {
            (
                Store::open(&copy, 1, Some(source), &settings.store)?.0,
                Store::verify_snapshot(source)?.cluster_id,
            )
        };
        check_version(store.cluster_version(), NEWEST_VERSION)?;
        provide_root_key(&settings, &store, key_source).await?;
        let description = format!(
            "cluster {old_cluster}, revision {}, users: {}",
            store.applied().index,
            store.user_count()
        );
        let cluster_id = found_cluster(&settings, store, old_cluster).await?;
        Ok(Self {
            description,
            cluster_id,
            data_dir,
            folder,
            _journal: journal,
        })
    }

    /// Replaces the files of the node. Returns the folder with the old ones, if there were any.
    pub fn commit(self) -> Result<Option<PathBuf>> {
        for folder in [&self.folder.path().join("new"), self.folder.path()] {
            File::open(folder)?.sync_all()?;
        }
        fs::rename(self.folder.path(), self.data_dir.join(RESTORED))?;
        File::open(&self.data_dir)?.sync_all()?;
        Ok(finish_restore(&self.data_dir)?)
    }
}

/// `None` if no node has used this data folder. Fails if its node runs.
fn open_journal(settings: &Settings, data: &Path) -> Result<Option<Journal>> {
    if !data.join("journal").exists() {
        return Ok(None);
    }
    let id = fs::read_to_string(data.join(ID_FILE))?.trim().parse()?;
    Ok(Some(
        Journal::open(&data.join("journal"), id, &settings.journal)
            .map_err(|error| format!("{error}; the node must be stopped"))?,
    ))
}

/// Copies the state and the root key of a node, and applies the rest of its log to the copy. Also returns its cluster id.
fn copy_node(settings: &Settings, source: &Path, journal: &Journal, copy: &Path) -> Result<(Store, String)> {
    let (identity, snapshot, file) = (
        journal.identity(),
        raft::Handle::newest_snapshot(&source.join("snapshots")),
        copy.with_extension("snap"),
    );
    let (old, _) = Store::open(
        &source.join("state"),
        identity.incarnation,
        snapshot.as_deref(),
        &settings.store,
    )?;
    old.write_snapshot(&file, "")?;
    old.close()?;
    drop(old);
    let (store, _) = Store::open(copy, 1, Some(&file), &settings.store)?;
    raft::restore::apply_log(journal, &store)?;
    if let Ok(keys) = fs::read(source.join("root.key")).map(Zeroizing::new) {
        write_private(&settings.node.data_dir.join("root.key"), &keys)?;
    }
    Ok((store, identity.cluster_id.unwrap_or_default()))
}

/// Fails unless the node will be able to decrypt the data. With `root_key = "auto"`, the node stores the key.
async fn provide_root_key(settings: &Settings, store: &Store, key_source: Option<&str>) -> Result<()> {
    let data = &settings.node.data_dir;
    // It can fail here and work in the service, as a systemd credential does.
    let configured = load_root_key(&settings.secrets, data, store).await;
    if let (None, Some(source)) = (store.open_keys(), key_source) {
        if let Ok(Some(_)) = configured {
            return Err("`secrets.root_key` is another key: name the old one in `secrets.previous_root_key`".into());
        }
        load_root_key(&only_source(source), data, store).await?;
    }
    let key = require_root_key(store)?;
    if let Ok(None) = configured {
        write_private(
            &data.join("root.key"),
            Zeroizing::new(hex::encode(key.expose()) + "\n").as_bytes(),
        )?;
    }
    Ok(())
}

fn only_source(key_source: &str) -> SecretsSettings {
    SecretsSettings {
        previous_root_key: key_source.to_owned(),
        ..SecretsSettings::default()
    }
}

/// Gives the keys of the settings to the store. Returns that of `root_key`; `None` for `auto`.
async fn load_root_key(secrets: &SecretsSettings, data: &Path, store: &Store) -> Result<Option<ClusterKey>> {
    Ok(RootKeys::open(secrets, data, store.clone())?.load().await?)
}

fn require_root_key(store: &Store) -> Result<ClusterKey> {
    store.open_keys().map(|keys| keys.root.clone()).ok_or_else(|| {
        let id = store.wrapped_keys().unwrap_or_default().root_id;
        format!("the root key {id} is missing or not readable: name it with `--root-key file:PATH`").into()
    })
}

fn advertised(advertise: &str, listen: &str) -> String {
    if advertise.is_empty() { listen } else { advertise }.to_owned()
}

/// Writes the identity, journal, snapshot and state of the new node.
async fn found_cluster(settings: &Settings, store: Store, old_cluster: String) -> Result<String> {
    let data = &settings.node.data_dir;
    let id = (node_id(settings)?..u64::MAX)
        .find(|id| !store.is_retired(*id))
        .ok_or("no node id is free")?;
    write_private(&data.join(ID_FILE), id.to_string().as_bytes())?;
    let node = Storage::open(settings)?;
    let member = Member {
        peer_address: advertised(&settings.peer.advertise, &settings.peer.listen),
        api_address: advertised(&settings.api.advertise, &settings.api.listen),
        incarnation: node.journal.identity().incarnation,
        keys: vec![node.tls.key()],
    };
    let first = Envelope {
        at: SystemClock.now(),
        options: WriteOptions::system(),
        command: Command::RecordRestore(old_cluster),
        required_role: None,
    };
    let cluster_id =
        raft::restore::found_cluster(&node.journal, &store, node.snapshots.clone(), member, &first).await?;
    drop(store);
    node.store.replace(
        node.store
            .load(&raft::Handle::newest_snapshot(&node.snapshots).ok_or("the new snapshot is damaged")?)?,
    )?;
    node.store.close()?;
    node.journal.close();
    Ok(cluster_id)
}
