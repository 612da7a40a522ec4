//! The passwords that an import generates, and the seed from which they follow.
//!
//! A node can store users whose passwords never reach this process. With the same seed, another run gets those passwords again.
//! So the seed lies beside the file of the passwords until the import has ended.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use portcullis_hash::PasswordSeed;
use portcullis_server::admin::PasswordColumns;
use portcullis_store::disk::write_private;
use zeroize::Zeroizing;

use crate::cli::output::{count, note};
use crate::cli::users::password_file::PasswordFile;

const COLUMNS: PasswordColumns = PasswordColumns::WithNamespace;

pub(super) struct GeneratedPasswords {
    pub(super) file: PasswordFile,
    pub(super) seed: PasswordSeed,
    /// Whether the seed is that of an interrupted run.
    pub(super) is_continued: bool,
    path: PathBuf,
    seed_path: PathBuf,
}

impl GeneratedPasswords {
    /// Creates the file, unless an interrupted run has left its seed.
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        let seed_path = path.with_added_extension("seed");
        let earlier_seed = read_seed(&seed_path)?;
        let is_continued = earlier_seed.is_some();
        let file = if is_continued && path.exists() {
            PasswordFile::reopen(path, COLUMNS)?
        } else {
            PasswordFile::create(path, COLUMNS, "Name a new file for the passwords.")?
        };
        if is_continued {
            note(&format!(
                "Continuing the interrupted import that has left `{}`.",
                seed_path.display()
            ));
        }
        Ok(Self {
            file,
            seed: earlier_seed.map_or_else(PasswordSeed::random, Ok)?,
            is_continued,
            path: path.to_owned(),
            seed_path,
        })
    }

    /// Call this before a node can store a user.
    pub(super) fn save_seed(&self) -> anyhow::Result<()> {
        let text = Zeroizing::new(hex::encode(self.seed.expose()));
        let written = std::path::absolute(&self.seed_path).and_then(|path| write_private(&path, text.as_bytes()));
        written.with_context(|| format!("cannot write `{}`", self.seed_path.display()))
    }

    /// Says what the file has. Deletes the seed unless a stored user can lack its password.
    pub(super) fn finish(self, can_lack_passwords: bool) {
        let path = self.path.display();
        let seed_path = self.seed_path.display();
        match self.file.saved {
            0 if can_lack_passwords => {}
            0 => note(&format!("No password was generated, so `{path}` was not written.")),
            saved => note(&format!("`{path}` has {}.", count(saved, "generated password"))),
        }
        if can_lack_passwords {
            note(&format!(
                "warning: further users can be stored. Keep the secret file `{seed_path}`, with which the next run adds their passwords to `{path}`."
            ));
        } else if let Err(error) = std::fs::remove_file(&self.seed_path) {
            note(&format!(
                "warning: delete `{seed_path}`, because the passwords follow from it ({error})"
            ));
        }
    }
}

fn read_seed(path: &Path) -> anyhow::Result<Option<PasswordSeed>> {
    let text = match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => Zeroizing::new(read.with_context(|| format!("cannot read `{}`", path.display()))?),
    };
    let bytes = Zeroizing::new(hex::decode(text.trim_ascii()).unwrap_or_default());
    let seed = PasswordSeed::from_bytes(&bytes).with_context(|| {
        format!(
            "`{}` is not the seed of an import. Name another file for the passwords.",
            path.display()
        )
    })?;
    Ok(Some(seed))
}
