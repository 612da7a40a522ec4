//! The store's folder: its databases, which of them is current, a lock, and a marker of a clean shutdown.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use tempfile::NamedTempFile;

use crate::error::StoreError;

const CURRENT: &str = "current";
/// This file exists only after a clean shutdown.
const CLEAN: &str = "clean";
const LOCK: &str = "lock";
const DATABASE: &str = "tables-";
/// The prefix of a database that was replaced because it is damaged. Only operators delete it.
const SET_ASIDE: &str = "damaged-";

/// The folder. Other processes cannot open it until it is unlocked.
pub(crate) struct DataDir {
    path: PathBuf,
    /// The incarnation of the node that the databases must belong to. `None` accepts any node.
    pub incarnation: Option<u64>,
    pub cache_bytes: u64,
    lock: Mutex<Option<File>>,
}

impl DataDir {
    /// Creates the folder if it does not exist, and locks it.
    pub(crate) fn open(path: &Path, incarnation: Option<u64>, cache_bytes: u64) -> Result<Self, StoreError> {
        fs::create_dir_all(path).map_err(StoreError::io(format!("create `{}`", path.display())))?;
        let file = File::create(path.join(LOCK)).map_err(StoreError::io(format!("lock `{}`", path.display())))?;
        lock(&file, path)?;
        Ok(Self {
            path: path.to_owned(),
            incarnation,
            cache_bytes,
            lock: Mutex::new(Some(file)),
        })
    }

    /// Lets another store open the folder.
    pub(crate) fn unlock(&self) {
        self.lock.lock().take();
    }

    /// Whether the folder never held a database.
    pub(crate) fn is_new(&self) -> Result<bool, StoreError> {
        Ok(!self.path.join(CURRENT).exists() && self.databases()?.is_empty())
    }

    pub(crate) fn current(&self) -> Option<PathBuf> {
        let name = fs::read_to_string(self.path.join(CURRENT)).ok()?;
        let folder = self.path.join(&name);
        (name.starts_with(DATABASE) && folder.is_dir()).then_some(folder)
    }

    /// An unused folder for a new database.
    pub(crate) fn next(&self) -> Result<PathBuf, StoreError> {
        let newest = self.databases()?.into_iter().map(|(number, _)| number).max();
        Ok(self.path.join(format!("{DATABASE}{}", newest.unwrap_or(0) + 1)))
    }

    /// Makes a database the current one, durably.
    pub(crate) fn set_current(&self, folder: &Path) -> Result<(), StoreError> {
        // The marker belongs to the database before.
        self.delete_clean_marker()?;
        let name = folder.file_name().unwrap_or_default().as_encoded_bytes();
        write_file(&self.path.join(CURRENT), name)
    }

    pub(crate) fn delete_others(&self) -> Result<(), StoreError> {
        let current = self.current();
        for (_, folder) in self.databases()? {
            if Some(&folder) != current.as_ref() {
                fs::remove_dir_all(&folder).map_err(StoreError::io(format!("delete `{}`", folder.display())))?;
            }
        }
        Ok(())
    }

    /// Renames all databases except the current one, so that they are never used or deleted.
    pub(crate) fn set_others_aside(&self) -> Result<(), StoreError> {
        let current = self.current();
        for (number, folder) in self.databases()? {
            if Some(&folder) != current.as_ref() {
                let mut names = (number..).map(|number| self.path.join(format!("{SET_ASIDE}{number}")));
                let kept = names.find(|name| !name.exists()).unwrap_or_default();
                fs::rename(&folder, &kept).map_err(StoreError::io(format!("rename `{}`", folder.display())))?;
                tracing::warn!(folder = %kept.display(), "damaged database kept; delete it when the node works");
            }
        }
        sync_folder(&self.path)
    }

    /// Saves what the current database holds at a clean shutdown.
    pub(crate) fn save_clean_marker(&self, content: &[u8]) -> Result<(), StoreError> {
        write_file(&self.path.join(CLEAN), content)
    }

    pub(crate) fn clean_marker(&self) -> Result<Option<Vec<u8>>, StoreError> {
        match fs::read(self.path.join(CLEAN)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(StoreError::io("read the shutdown marker")),
        }
    }

    /// Must be called before the database changes.
    pub(crate) fn delete_clean_marker(&self) -> Result<(), StoreError> {
        match fs::remove_file(self.path.join(CLEAN)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(StoreError::io("delete the shutdown marker")(error)),
            Ok(()) => sync_folder(&self.path),
        }
    }

    fn databases(&self) -> Result<Vec<(u64, PathBuf)>, StoreError> {
        let mut found = Vec::new();
        let list_error = || StoreError::io(format!("list `{}`", self.path.display()));
        for item in fs::read_dir(&self.path).map_err(list_error())? {
            let item = item.map_err(list_error())?;
            let name = item.file_name();
            let number = name.to_str().and_then(|name| name.strip_prefix(DATABASE)?.parse().ok());
            if let Some(number) = number {
                found.push((number, item.path()));
            }
        }
        Ok(found)
    }
}

/// Whether a store was ever opened in this folder.
pub(crate) fn has_database(path: &Path) -> bool {
    let mut items = fs::read_dir(path).into_iter().flatten().flatten();
    items.any(|item| item.file_name().to_string_lossy().starts_with(DATABASE))
}

/// Copies the folder of a closed store, without the databases that were set aside. The source can be missing.
pub(crate) fn copy(source: &Path, to: &Path) -> Result<(), StoreError> {
    let held = File::open(source.join(LOCK)).ok();
    if let Some(file) = &held {
        lock(file, source)?;
    }
    if !source.exists() {
        return Ok(());
    }
    copy_folder(source, to).map_err(StoreError::io(format!("copy `{}`", source.display())))
}

fn copy_folder(source: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for item in fs::read_dir(source)? {
        let item = item?;
        let from = item.path();
        let to = to.join(item.file_name());
        if !from.is_dir() {
            // `fs::copy` would keep a read-only file read-only.
            io::copy(&mut File::open(from)?, &mut File::create(to)?)?;
        } else if !item.file_name().to_string_lossy().starts_with(SET_ASIDE) {
            copy_folder(&from, &to)?;
        }
    }
    Ok(())
}

fn lock(file: &File, folder: &Path) -> Result<(), StoreError> {
    file.try_lock().map_err(|error| {
        let source = match error {
            TryLockError::WouldBlock => io::Error::new(io::ErrorKind::ResourceBusy, "another process uses it"),
            TryLockError::Error(error) => error,
        };
        StoreError::io(format!("lock `{}`", folder.join(LOCK).display()))(source)
    })
}

/// Makes renames and deletions in a folder durable.
pub(crate) fn sync_folder(path: &Path) -> Result<(), StoreError> {
    File::open(path)
        .and_then(|folder| folder.sync_all())
        .map_err(StoreError::io(format!("sync `{}`", path.display())))
}

/// A temporary file next to `path`. It is deleted unless [`persist`] renames it.
pub(crate) fn temporary_file(path: &Path) -> Result<NamedTempFile, StoreError> {
    tempfile::Builder::new()
        .suffix(".tmp")
        .tempfile_in(parent(path))
        .map_err(StoreError::io(format!("create a file for `{}`", path.display())))
}

/// Syncs a complete temporary file and renames it to `path`, durably.
pub(crate) fn persist(file: NamedTempFile, path: &Path) -> Result<(), StoreError> {
    let synced = file.as_file().sync_all();
    synced
        .and_then(|()| Ok(file.persist(path)?))
        .map_err(StoreError::io(format!("write `{}`", path.display())))?;
    sync_folder(parent(path))
}

fn write_file(path: &Path, content: &[u8]) -> Result<(), StoreError> {
    let mut file = temporary_file(path)?;
    file.write_all(content)
        .map_err(StoreError::io(format!("write `{}`", path.display())))?;
    persist(file, path)
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new("."))
}
