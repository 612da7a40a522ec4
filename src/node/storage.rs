//! Opens the files of a node.

use std::fs;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use portcullis_cluster::net::PeerTls;
use portcullis_cluster::raft;
use portcullis_model::auth::{Clock as _, SystemClock};
use portcullis_model::text::{MAX_PEM_BYTES, read_text_file};
use portcullis_store::disk::{Disk, write_private};
use portcullis_store::journal::{Journal, JournalError};
use portcullis_store::{JournalFacts, Store, StoreError};

use super::format::{FORMAT_FILE, FolderFormat};
use super::listeners::configured_address;
use super::{NodeError, format, start_error};
use crate::config::Settings;

pub(super) const ID_FILE: &str = "identity/node-id";
/// The prefix of the folder in which a restore builds its files.
pub(super) const RESTORING: &str = "restoring-";
/// This folder exists between the commit of a restore and its end. Its folder `new` has the files that are not in place yet.
pub(super) const RESTORED: &str = "restored";
/// The files and folders that a restore replaces.
const RESTORED_FILES: [&str; 7] = [
    "journal",
    "state",
    "snapshots",
    "identity",
    "audit",
    "root.key",
    FORMAT_FILE,
];

pub(super) struct Storage {
    pub(super) tls: PeerTls,
    pub(super) journal: Journal,
    pub(super) store: Store,
    pub(super) snapshots: PathBuf,
    pub(super) disk: Disk,
    /// Files that backends keep for the next start.
    pub(super) backend_files: PathBuf,
}

impl Storage {
    /// Opens the journal and the store. If the store is damaged, it is built again from the newest snapshot.
    pub(super) fn open(settings: &Settings) -> Result<Self, NodeError> {
        let data = &settings.node.data_dir;
        format::check_marker(data).map_err(NodeError::Start)?;
        finish_restore(data).map_err(start_error("cannot finish the restore"))?;
        check_folder(data).map_err(NodeError::Start)?;

        let journal = data.join("journal");
        let state = data.join("state");
        let snapshots = data.join("snapshots");
        let backend_files = data.join("kept");
        let identity = data.join("identity");
        for folder in [data, &journal, &state, &snapshots, &backend_files, &identity] {
            create_private_folder(folder)
                .map_err(start_error(&format!("cannot create the folder `{}`", folder.display())))?;
        }

        let disk = Disk::open(data, settings.node.min_free_bytes);
        let id = node_id(settings).map_err(start_error(&format!("cannot use `{ID_FILE}` in the data folder")))?;
        let tls = open_key(settings, &identity)?;
        let journal = Journal::open(&journal, id, &settings.journal).map_err(|error| match error {
            JournalError::Damaged(_) => NodeError::Start(with_way_out(&error, data)),
            _ => start_error("cannot open the journal")(error),
        })?;
        remove_unfinished_restores(data).map_err(start_error("cannot remove the files of an interrupted restore"))?;
        let store = open_store(settings, &journal, &state, &snapshots)?;

        // A full disk must not prevent the start. Without the file, the folder is recognised by its content.
        if let Err(error) = format::write_marker(data, &store) {
            tracing::warn!(file = FORMAT_FILE, %error, "file not written");
        }
        Ok(Self {
            tls,
            journal,
            store,
            snapshots,
            disk,
            backend_files,
        })
    }
}

fn open_key(settings: &Settings, identity: &Path) -> Result<PeerTls, NodeError> {
    PeerTls::open(identity, &settings.peer.tls).map_err(|error| {
        let Some(file) = PeerTls::damaged_file(identity) else {
            return start_error("cannot use the certificate for the peer port")(error);
        };
        let problem = format!("the key of this node is damaged in `{}`", file.display());
        if settings.peer.tls.is_enabled() {
            return NodeError::Start(format!(
                "{problem}. Delete that file: the node then copies `peer.tls` again"
            ));
        }
        NodeError::Start(with_way_out(&problem, &settings.node.data_dir))
    })
}

fn open_store(settings: &Settings, journal: &Journal, state: &Path, snapshots: &Path) -> Result<Store, NodeError> {
    let data = &settings.node.data_dir;
    let facts = JournalFacts {
        incarnation: Some(journal.identity().incarnation),
        first_index: journal.first_index(),
    };
    let snapshot = raft::Handle::newest_snapshot(snapshots);
    let opened = Store::open_beside(state, facts, snapshot.as_deref(), &settings.store);
    let (store, damage) = opened.map_err(|error| match error {
        StoreError::Mismatch(why) => NodeError::Start(with_way_out(&why, data)),
        _ => start_error("cannot open the store")(error),
    })?;
    if let Some(reason) = damage {
        let revision = store.applied().index;
        let from = if snapshot.is_some() {
            "snapshot and journal"
        } else {
            "journal"
        };
        tracing::warn!(reason, revision, from, "store rebuilt");
    }
    Ok(store)
}

/// Fails if starting would harm the data in the folder. Changes nothing.
fn check_folder(data: &Path) -> Result<(), String> {
    if format::recognise(data)? == FolderFormat::Zero {
        return Err(format!(
            "the data folder has format 0, from a build before release 0.1.0. Nothing was changed. Stop all nodes, and run \
             `portcullis restore {}` on the last leader. Then start the others with empty data folders",
            data.display()
        ));
    }
    // The journal is created first, so a state without it means that it was lost. With a new one, this node could vote twice.
    let has_state = Store::exists(&data.join("state")) || !format::snapshots(data)?.is_empty();
    if has_state && !Journal::exists(&data.join("journal")) {
        return Err(with_way_out(&"the data folder has a state, but no journal", data));
    }
    Ok(())
}

/// The message for a folder with which this node cannot be a member any more.
fn with_way_out(problem: &dyn std::fmt::Display, data: &Path) -> String {
    format!(
        "{problem}. Nothing was deleted. If the other nodes have a quorum, replace this one: start it with an empty data folder. \
         Otherwise `portcullis restore {}` makes a new cluster from the data that is left",
        data.display()
    )
}

/// The id in the data folder. The configuration matters only at the first start.
pub(super) fn node_id(settings: &Settings) -> std::io::Result<u64> {
    let data = &settings.node.data_dir;
    if let Some(id) = id_in_file(data) {
        return Ok(id);
    }
    let id = if Journal::exists(&data.join("journal")) {
        tracing::warn!(
            file = ID_FILE,
            "file damaged or missing; taking the id from the journal"
        );
        id_of_journal(data).map_err(std::io::Error::other)?
    } else {
        preferred_id(settings)
    };
    write_private(&data.join(ID_FILE), format!("{id}\n").as_bytes())?;
    Ok(id)
}

fn id_in_file(data: &Path) -> Option<u64> {
    let text = read_text_file(&data.join(ID_FILE), MAX_PEM_BYTES).ok()?;
    text.trim().parse().ok()
}

/// The id with which the journal of a folder is to be opened. Changes nothing.
pub(super) fn id_of_journal(data: &Path) -> Result<u64, JournalError> {
    if let Some(id) = id_in_file(data) {
        return Ok(id);
    }
    let journal = Journal::open_copy(&data.join("journal"))?;
    journal.close();
    Ok(journal.identity().node_id)
}

fn preferred_id(settings: &Settings) -> u64 {
    if settings.node.id != 0 {
        return settings.node.id;
    }
    let address = configured_address(&settings.peer.advertise, &settings.peer.listen);
    settings.cluster.initial_id(&address).unwrap_or(1)
}

/// An interrupted restore leaves copies of the data and of the root key.
pub(super) fn remove_unfinished_restores(data: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(data)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(RESTORING) {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// Moves restored files into place. Can be repeated after a crash. Returns the folder with the replaced files, if there were any.
pub(super) fn finish_restore(data: &Path) -> std::io::Result<Option<PathBuf>> {
    let old = data.join(RESTORED);
    let new = data.join(RESTORED).join("new");
    if !old.exists() {
        return Ok(None);
    }
    for name in RESTORED_FILES {
        if !new.join(name).exists() {
            continue;
        }
        if data.join(name).exists() {
            fs::rename(data.join(name), old.join(name))?;
        }
        fs::rename(new.join(name), data.join(name))?;
    }
    fs::File::open(data)?.sync_all()?;
    if new.exists() {
        fs::remove_dir_all(new)?;
    }
    if fs::remove_dir(&old).is_ok() {
        return Ok(None);
    }
    let kept = data.join(format!("before-restore-{}", SystemClock.now().0));
    fs::rename(old, &kept).map(|()| Some(kept))
}

/// Gives a stopped node another id. It must never have been a member, because its journal is deleted.
pub(super) fn change_node_id(data: &Path, id: u64) -> std::io::Result<()> {
    fs::remove_dir_all(data.join("state"))?;
    fs::remove_dir_all(data.join("journal"))?;
    write_private(&data.join(ID_FILE), id.to_string().as_bytes())
}

/// Creates a folder that only its owner can read, because it contains password hashes.
pub(super) fn create_private_folder(folder: &Path) -> std::io::Result<()> {
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
    let created: Vec<_> = folder.ancestors().take_while(is_missing).collect();
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    // Until its parent is synced, a power cut can take a new folder away, with all that was synced in it.
    for path in created {
        if let Err(error) = fs::File::open(path.join("..")).and_then(|parent| parent.sync_all()) {
            tracing::warn!(folder = %path.display(), %error, "new folder not synced");
        }
    }
    if let Err(error) = fs::set_permissions(folder, fs::Permissions::from_mode(0o700)) {
        // A mounted volume can belong to another user.
        tracing::warn!(folder = %folder.display(), %error, "folder not made private");
    }
    Ok(())
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn only_the_owner_can_read_the_data_folder() {
        let folder = tempfile::tempdir().unwrap();
        let created = folder.path().join("a/b");
        create_private_folder(&created).unwrap();
        assert_eq!(fs::metadata(&created).unwrap().permissions().mode() & 0o777, 0o700);
    }
}
