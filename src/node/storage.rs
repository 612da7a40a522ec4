//! Opens the files of a node.

use std::fs;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use super::{NodeError, start_error};
use crate::auth::{Clock as _, SystemClock};
use crate::config::Settings;
use crate::disk::{Disk, read_or_create, write_private};
use crate::journal::Journal;
use crate::net::PeerTls;
use crate::raft;
use crate::store::{NEWEST_VERSION, Store, check_version};

pub(super) const ID_FILE: &str = "identity/node-id";
/// The prefix of the folder in which a restore builds its files.
pub(super) const RESTORING: &str = "restoring-";
/// Exists between the commit of a restore and its end. Its folder `new` has the files that are not in place yet.
pub(super) const RESTORED: &str = "restored";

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
        finish_restore(data).map_err(start_error("cannot finish the restore"))?;
        let [journal, state, snapshots, backend_files, identity] =
            ["journal", "state", "snapshots", "kept", "identity"].map(|name| data.join(name));
        for folder in [data, &journal, &state, &snapshots, &backend_files, &identity] {
            create_private_folder(folder)
                .map_err(start_error(&format!("cannot create the folder `{}`", folder.display())))?;
        }
        let disk = Disk::open(data, settings.node.min_free_bytes);
        let id = node_id(settings).map_err(start_error(&format!("cannot use `{ID_FILE}` in the data folder")))?;
        let tls = PeerTls::open(&identity, &settings.peer.tls)
            .map_err(start_error("cannot use the certificate for the peer port"))?;
        let journal = Journal::open(&journal, id, &settings.journal).map_err(start_error("cannot open the journal"))?;
        remove_unfinished_restores(data).map_err(start_error("cannot remove the files of an interrupted restore"))?;
        let incarnation = journal.identity().incarnation;
        let snapshot = raft::Handle::newest_snapshot(&snapshots);
        let (store, damage) = Store::open(&state, incarnation, snapshot.as_deref(), &settings.store)
            .map_err(start_error("cannot open the store"))?;
        check_version(store.cluster_version(), NEWEST_VERSION).map_err(NodeError::Start)?;
        if let Some(reason) = damage {
            let revision = store.applied().index;
            tracing::warn!(
                reason,
                revision,
                "store rebuilt from a snapshot; the journal has the later changes"
            );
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

/// The id in the data folder. The configuration matters only at the first start.
pub(super) fn node_id(settings: &Settings) -> std::io::Result<u64> {
    let peer = &settings.peer;
    let address = if peer.advertise.is_empty() {
        &peer.listen
    } else {
        &peer.advertise
    };
    let preferred = Some(settings.node.id)
        .filter(|id| *id != 0)
        .or_else(|| settings.cluster.initial_id(address));
    let id = read_or_create(&settings.node.data_dir.join(ID_FILE), || {
        Ok(preferred.unwrap_or(1).to_string())
    })?;
    id.parse().map_err(std::io::Error::other)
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
    let (old, new) = (data.join(RESTORED), data.join(RESTORED).join("new"));
    if !old.exists() {
        return Ok(None);
    }
    for name in ["journal", "state", "snapshots", "identity", "audit", "root.key"]
        .into_iter()
        .filter(|name| new.join(name).exists())
    {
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
    ["state", "journal"]
        .iter()
        .try_for_each(|name| fs::remove_dir_all(data.join(name)))?;
    write_private(&data.join(ID_FILE), id.to_string().as_bytes())
}

/// Creates a folder that only its owner can read, because it contains password hashes.
pub(super) fn create_private_folder(folder: &Path) -> std::io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    if let Err(error) = fs::set_permissions(folder, fs::Permissions::from_mode(0o700)) {
        // A mounted volume can belong to another user.
        tracing::warn!(folder = %folder.display(), %error, "folder not made private");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn only_the_owner_can_read_the_data_folder() {
        let folder = tempfile::tempdir().unwrap();
        let created = folder.path().join("a/b");
        create_private_folder(&created).unwrap();
        assert_eq!(fs::metadata(&created).unwrap().permissions().mode() & 0o777, 0o700);
    }
}
