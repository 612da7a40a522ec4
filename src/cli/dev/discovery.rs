//! Lets other commands find a running `dev`.
//!
//! `dev` locks a file in its folder. The lock ends with the process, so the files of a stopped `dev` never mislead.

use std::fs;
use std::fs::{File, TryLockError};
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use super::files::{DevNode, DevState};
use crate::cli::contexts::{ClusterContext, config_folder, create_private_folder};

pub(super) const DEFAULT_FOLDER: &str = "portcullis-dev";
const LOCK: &str = "dev.lock";

pub(in crate::cli) struct RunningDev {
    pub(in crate::cli) folder: PathBuf,
    pub(in crate::cli) context: ClusterContext,
    /// Whether its folder is the current directory, or the default folder in it.
    pub(in crate::cli) is_here: bool,
}

/// Announces this `dev` until it is dropped.
pub(super) struct Announcement {
    _lock: File,
    link: Option<PathBuf>,
}

impl Announcement {
    /// Waits for commands that are testing the lock.
    pub(super) fn new(folder: &Path) -> anyhow::Result<Self> {
        require_stopped(folder)?;
        let path = folder.join(LOCK);
        let lock = fs::create_dir_all(folder).and_then(|()| File::create(&path));
        let lock = lock.and_then(|lock| lock.lock().map(|()| lock));
        Ok(Self {
            _lock: lock.with_context(|| format!("cannot lock `{}`", path.display()))?,
            // Without a home folder, commands find this `dev` only from the current directory.
            link: add_link(folder),
        })
    }

    /// Whether commands find this `dev` from every directory.
    pub(super) const fn is_linked(&self) -> bool {
        self.link.is_some()
    }
}

impl Drop for Announcement {
    fn drop(&mut self) {
        if let Some(link) = &self.link {
            let _ = fs::remove_file(link);
        }
    }
}

pub(super) fn require_stopped(folder: &Path) -> anyhow::Result<()> {
    ensure!(
        !is_running(folder),
        "`portcullis dev` already runs in `{}`. Use that cluster, or choose another --data-dir and --base-port.",
        folder.display()
    );
    Ok(())
}

/// This folder has a link to the folder of each running `dev`.
fn links_folder() -> Option<PathBuf> {
    Some(config_folder()?.join("dev"))
}

fn links() -> Vec<PathBuf> {
    let Some(Ok(entries)) = links_folder().map(fs::read_dir) else {
        return Vec::new();
    };
    entries.flatten().map(|entry| entry.path()).collect()
}

fn add_link(folder: &Path) -> Option<PathBuf> {
    let links_folder = links_folder()?;
    create_private_folder(&links_folder).ok()?;
    for stale in links().iter().filter(|link| link.is_symlink() && !is_running(link)) {
        let _ = fs::remove_file(stale);
    }
    let link = links_folder.join(uuid::Uuid::new_v4().simple().to_string());
    symlink(folder, &link).ok()?;
    Some(link)
}

/// The `dev` of another user does not count: it could name any server.
fn is_running(folder: &Path) -> bool {
    let path = folder.join(LOCK);
    if !path.is_file() {
        return false;
    }
    let Ok(lock) = File::open(path) else {
        return false;
    };
    let user = rustix::process::geteuid().as_raw();
    let is_own = lock.metadata().is_ok_and(|metadata| metadata.uid() == user);
    is_own && matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock))
}

/// Each running `dev` of this user. The `dev` of the current directory comes first.
pub(in crate::cli) fn running_devs() -> Vec<RunningDev> {
    let here = [DEFAULT_FOLDER, "."].map(PathBuf::from);
    let mut devs: Vec<RunningDev> = Vec::new();
    for folder in here.iter().chain(&links()) {
        let is_here = here.contains(folder);
        if is_running(folder)
            && let Ok(folder) = folder.canonicalize()
            && devs.iter().all(|known| known.folder != folder)
            && let Ok(Some(state)) = DevState::read(&folder)
        {
            let context = ClusterContext {
                endpoints: state.nodes.iter().map(DevNode::endpoint).collect(),
                api_key: Some(state.admin_api_key),
                ..ClusterContext::default()
            };
            devs.push(RunningDev {
                folder,
                context,
                is_here,
            });
        }
    }
    devs
}
