//! The folder that a migration writes. Lines go straight to files, and the folder gets its name when it is complete.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io;
use std::io::{BufWriter, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use portcullis_model::text::shown_path;
use tempfile::TempDir;

const MAX_OPEN_FILES: usize = 500;

pub(super) struct PendingFolder {
    target: PathBuf,
    temporary: TempDir,
    files: BTreeMap<String, BufWriter<File>>,
}

impl PendingFolder {
    pub(super) fn create(target: &Path) -> anyhow::Result<Self> {
        let is_free = !target.exists() || std::fs::read_dir(target).is_ok_and(|mut entries| entries.next().is_none());
        ensure!(
            is_free,
            "`{}` is not empty: name a new folder with --out",
            shown_path(target)
        );
        Self::create_beside(target).with_context(|| format!("cannot create `{}`", shown_path(target)))
    }

    fn create_beside(target: &Path) -> io::Result<Self> {
        let target = std::path::absolute(target)?;
        let parent = target.parent().unwrap_or(&target);
        std::fs::create_dir_all(parent)?;
        let temporary = tempfile::Builder::new()
            .prefix(".migrate")
            .permissions(std::fs::Permissions::from_mode(0o700))
            .tempdir_in(parent)?;
        Ok(Self {
            target,
            temporary,
            files: BTreeMap::new(),
        })
    }

    /// A file exists from its first line on.
    pub(super) fn has_file(&self, name: &str) -> bool {
        self.files.contains_key(name)
    }

    pub(super) fn add_line(&mut self, name: &str, line: &dyn std::fmt::Display) -> anyhow::Result<()> {
        ensure!(
            self.files.len() < MAX_OPEN_FILES,
            "there are more than {MAX_OPEN_FILES} chains and databases"
        );
        let cannot = || format!("cannot write `{}`", shown_path(&self.target.join(name)));
        let file = match self.files.entry(name.to_owned()) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(new) => new.insert(BufWriter::new(
                File::options()
                    .write(true)
                    .create_new(true)
                    .mode(0o600)
                    .open(self.temporary.path().join(name))
                    .with_context(cannot)?,
            )),
        };
        writeln!(file, "{line}").with_context(cannot)
    }

    pub(super) fn finish(self) -> anyhow::Result<()> {
        let cannot = || format!("cannot write `{}`", shown_path(&self.target));
        for writer in self.files.into_values() {
            let file = writer.into_inner().with_context(cannot)?;
            file.sync_all().with_context(cannot)?;
        }
        std::fs::rename(self.temporary.path(), &self.target).with_context(cannot)
    }
}
