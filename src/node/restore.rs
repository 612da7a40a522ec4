//! Makes a stopped node the only member of a new cluster, with the data of a backup or of a data folder.
//!
//! The new files are built beside the old ones, and one rename commits them. The node gets a new key and the cluster a new id, so
//! it refuses the members of the old cluster.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use zeroize::Zeroizing;

use super::storage::{ID_FILE, RESTORED, Storage, create_private_folder, finish_restore, node_id};
use crate::auth::{Clock as _, SystemClock};
use crate::cluster::RootKeys;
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
    /// `source` is a backup file or a data folder. `settings.secrets` must name its root key, unless that is in the folder.
    pub async fn prepare(mut settings: Settings, source: &Path) -> Result<Self> {
        super::protect_secrets()?;
        let data_dir = settings.node.data_dir.clone();
        create_private_folder(&data_dir)?;
        if rustix::process::geteuid().is_root() && fs::metadata(&data_dir)?.uid() != 0 {
            return Err("run this as the user of the node, which could not read the files of root".into());
        }
        finish_restore(&data_dir)?;
        let is_in_place = fs::canonicalize(source)? == fs::canonicalize(&data_dir)?;
        let journal = open_journal(&settings, &data_dir)?;
        if !is_in_place && journal.as_ref().is_some_and(Journal::has_log) {
            return Err(format!(
                "`{}` contains a member of a cluster: move it away first",
                data_dir.display()
            )
            .into());
        }
        let folder = tempfile::Builder::new().prefix("restoring-").tempdir_in(&data_dir)?;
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
        require_root_key(&settings, &store).await?;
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

/// Fails unless the data can be decrypted. With `root_key = "auto"`, the node stores the key.
async fn require_root_key(settings: &Settings, store: &Store) -> Result<()> {
    let loaded = RootKeys::open(&settings.secrets, &settings.node.data_dir, store.clone())?
        .load()
        .await;
    let Some(keys) = store.open_keys() else {
        let id = store.wrapped_keys().unwrap_or_default().root_id;
        return Err(
            format!("the root key {id} is missing or not readable: name it with `--root-key file:PATH`").into(),
        );
    };
    if loaded == Ok(None) {
        write_private(
            &settings.node.data_dir.join("root.key"),
            Zeroizing::new(hex::encode(keys.root.expose()) + "\n").as_bytes(),
        )?;
    }
    Ok(())
}

/// Writes the identity, journal, snapshot and state of the new node.
async fn found_cluster(settings: &Settings, store: Store, old_cluster: String) -> Result<String> {
    let data = &settings.node.data_dir;
    let id = (node_id(settings)?..u64::MAX)
        .find(|id| !store.is_retired(*id))
        .ok_or("no node id is free")?;
    write_private(&data.join(ID_FILE), id.to_string().as_bytes())?;
    let node = Storage::open(settings)?;
    let address = |advertise: &String, listen| {
        if advertise.is_empty() {
            String::clone(listen)
        } else {
            advertise.clone()
        }
    };
    let member = Member {
        peer_address: address(&settings.peer.advertise, &settings.peer.listen),
        api_address: address(&settings.api.advertise, &settings.api.listen),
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
