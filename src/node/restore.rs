//! Makes a stopped node the only member of a new cluster, with the data of a backup or of a data folder.
//!
//! The new files are built beside the old ones, and one rename commits them. The node gets a new key and the cluster a new id, so
//! it refuses the members of the old cluster.

mod format_0;
mod source;

use std::fs;
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use portcullis_cluster::raft::Member;
use portcullis_cluster::{RootKeys, SecretsSettings, outdate_join_address, raft};
use portcullis_model::auth::{Clock as _, ClusterKey, SystemClock};
use portcullis_server::admin::needed_secrets;
use portcullis_store::disk::write_private;
use portcullis_store::{Envelope, SNAPSHOT_FORMAT, Store, WriteOptions, command};
use tempfile::TempDir;
use zeroize::Zeroizing;

use self::source::{CopiedState, FolderJournal};
use super::format;
use super::listeners::configured_address;
use super::storage::{
    ID_FILE, RESTORED, RESTORING, Storage, create_private_folder, finish_restore, node_id, remove_unfinished_restores,
};
use crate::config::Settings;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Checks a backup file, and describes it.
pub fn check_backup(file: &Path) -> Result<String> {
    let header = Store::verify_snapshot(file)?;
    Ok(format!(
        "cluster {}, revision {}, format {SNAPSHOT_FORMAT}",
        header.cluster_id, header.applied.index
    ))
}

/// Fails unless the root key from `key_source` decrypts the backup. Returns the files and variables that its settings name.
pub async fn check_root_key(file: &Path, key_source: &str) -> Result<Vec<String>> {
    let folder = tempfile::tempdir()?;
    let (store, _) = Store::open(&folder.path().join("state"), 1, Some(file), &Default::default())?;
    open_with_given_key(key_source, folder.path(), &store).await?;
    Ok(needed_secrets(&store))
}

/// A restore that has not changed the node yet. All methods block.
pub struct PendingRestore {
    /// What the source contains.
    pub description: String,
    /// What the source lacks.
    pub warning: Option<String>,
    /// The files and variables that its settings name.
    pub needed_secrets: Vec<String>,
    pub cluster_id: String,
    data_dir: PathBuf,
    folder: TempDir,
    /// The lock of the journal keeps the node from starting.
    _journal: FolderJournal,
}

impl PendingRestore {
    /// `source` is a backup file or a data folder. `key_source` names its root key, if neither `settings` nor the folder has that.
    pub async fn prepare(mut settings: Settings, source: &Path, key_source: Option<&str>) -> Result<Self> {
        super::protect_secrets()?;
        let data_dir = settings.node.data_dir.clone();
        format::check_marker(&data_dir)?;
        create_private_folder(&data_dir)?;
        check_user_and_address(&settings)?;
        finish_restore(&data_dir)?;

        let is_in_place = fs::canonicalize(source)? == fs::canonicalize(&data_dir)?;
        let journal = FolderJournal::open(&settings, &data_dir)?;
        if !is_in_place && journal.has_log() {
            return Err(format!(
                "`{}` already has the data of a cluster: move all but `secrets` out of it, or use an empty folder",
                data_dir.display()
            )
            .into());
        }

        remove_unfinished_restores(&data_dir)?;
        let folder = tempfile::Builder::new().prefix(RESTORING).tempdir_in(&data_dir)?;
        let new = folder.path().join("new");
        let copy = new.join("copy");
        for name in ["identity", "snapshots", "audit"] {
            create_private_folder(&new.join(name))?;
        }
        settings.node.data_dir.clone_from(&new);

        let mut warning = None;
        let CopiedState { store, old_cluster } = if source.is_dir() {
            let log = if is_in_place {
                journal.clone()
            } else {
                FolderJournal::open(&settings, source)?
            };
            warning = log.warning();
            match &log {
                FolderJournal::FormatZero(log) => {
                    format_0::copy_node(&settings, source, log, &copy, key_source).await?
                }
                _ => source::copy_node(&settings, source, &log, &copy)?,
            }
        } else {
            source::copy_backup(&settings, source, &copy)?
        };
        if store.applied().index == 0 {
            return Err("it has no data of a cluster: it is not the data folder of a member".into());
        }

        provide_root_key(&settings, &store, key_source).await?;
        let description = format!(
            "cluster {old_cluster}, revision {}, users: {}",
            store.applied().index,
            store.user_count()
        );
        let needed_secrets = needed_secrets(&store);
        let cluster_id = found_cluster(&settings, store, old_cluster).await?;
        Ok(Self {
            description,
            warning,
            needed_secrets,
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

/// Fails if the restored node could not read its files, or if the other nodes could not find it.
fn check_user_and_address(settings: &Settings) -> Result<()> {
    if rustix::process::geteuid().is_root() && fs::metadata(&settings.node.data_dir)?.uid() != 0 {
        return Err("run this as the user of the node: `runuser -u portcullis -- portcullis restore …`".into());
    }
    let cluster = &settings.cluster;
    let address = configured_address(&settings.peer.advertise, &settings.peer.listen);
    // The empty initial nodes would not find this one, and would form a cluster of their own.
    if !cluster.initial_nodes.is_empty() && cluster.initial_id(&address).is_none() {
        return Err(format!("add `{address}` to `cluster.initial_nodes` on all nodes first").into());
    }
    Ok(())
}

/// Fails unless the node will be able to decrypt the data. With `root_key = "auto"`, the node stores the key.
async fn provide_root_key(settings: &Settings, store: &Store, key_source: Option<&str>) -> Result<()> {
    let data = &settings.node.data_dir;
    // The configured source can fail here and work in the service, as a systemd credential does.
    let configured = load_root_key(&settings.secrets, data, store).await;
    if store.open_keys().is_none()
        && let Some(source) = key_source
    {
        if let Ok(Some(_)) = configured {
            return Err("`secrets.root_key` is another key: name the old one in `secrets.previous_root_key`".into());
        }
        open_with_given_key(source, data, store).await?;
    }
    let key = require_root_key(store)?;
    if let Ok(None) = configured {
        store_root_key(data, &key)?;
    }
    Ok(())
}

fn store_root_key(data: &Path, key: &ClusterKey) -> std::io::Result<()> {
    let text = Zeroizing::new(hex::encode(key.expose()) + "\n");
    write_private(&data.join("root.key"), text.as_bytes())
}

/// Gives the key that `--root-key` names to the store, and returns it.
async fn load_given_key(key_source: &str, data: &Path, store: &Store) -> Result<Option<ClusterKey>> {
    let mut keys = RootKeys::open(&SecretsSettings::default(), data, store.clone())?;
    Ok(keys.load_from_option("--root-key", key_source).await?)
}

/// Fails unless the key that `--root-key` names decrypts the store.
async fn open_with_given_key(key_source: &str, data: &Path, store: &Store) -> Result<()> {
    load_given_key(key_source, data, store).await?;
    if store.open_keys().is_none() {
        let id = store.wrapped_keys().unwrap_or_default().root_id;
        return Err(format!("the data needs the root key {id}, and `--root-key` names another key").into());
    }
    Ok(())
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

/// Writes the identity, journal, snapshot and state of the new node.
async fn found_cluster(settings: &Settings, store: Store, old_cluster: String) -> Result<String> {
    let data = &settings.node.data_dir;
    let id = (node_id(settings)?..u64::MAX)
        .find(|id| !store.is_retired(*id))
        .ok_or("no node id is free")?;
    write_private(&data.join(ID_FILE), id.to_string().as_bytes())?;
    if !settings.cluster.join.is_empty() {
        outdate_join_address(&data.join("identity"), &settings.cluster.join)?;
    }
    let node = Storage::open(settings)?;
    let member = Member {
        peer_address: configured_address(&settings.peer.advertise, &settings.peer.listen),
        api_address: configured_address(&settings.api.advertise, &settings.api.listen),
        incarnation: node.journal.identity().incarnation,
        keys: vec![node.tls.key()],
    };
    let first = Envelope {
        at: SystemClock.now(),
        options: WriteOptions::system(),
        command: command::RecordRestore(old_cluster).into(),
        has_doubtful_time: false,
        required_role: None,
    };
    let cluster_id =
        raft::restore::found_cluster(&node.journal, &store, node.snapshots.clone(), member, &first).await?;
    drop(store);

    let snapshot = raft::Handle::newest_snapshot(&node.snapshots).ok_or("the new snapshot is damaged")?;
    let loaded = node.store.load(&snapshot)?;
    node.store.replace(loaded)?;
    node.store.close()?;
    node.journal.close();
    Ok(cluster_id)
}
