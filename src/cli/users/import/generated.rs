//! The passwords that an import generates, and the seed from which they follow.
//!
//! A node can store users whose passwords never reach this process. With the same seed, another run gets those passwords again.
//! So the seed lies beside the file of the passwords until the import has ended.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use portcullis_hash::PasswordSeed;
use portcullis_server::admin::PasswordColumns;
use portcullis_store::disk::write_private;
use zeroize::Zeroizing;

use super::options::ImportArgs;
use crate::cli::options::DatabaseOptions;
use crate::cli::terminal::output::{count, note};
use crate::cli::users::password_file::PasswordFile;

const COLUMNS: PasswordColumns = PasswordColumns::WithNamespace;

pub(super) struct GeneratedPasswords {
    pub(super) file: PasswordFile,
    pub(super) seed: PasswordSeed,
    /// Whether the seed is that of an interrupted run.
    pub(super) is_continued: bool,
    path: PathBuf,
    seed_path: PathBuf,
    purpose: String,
}

/// Describes what decides which passwords an import returns. A run with another purpose would lose those of the interrupted one.
fn purpose_of(options: &ImportArgs) -> String {
    let source = std::fs::canonicalize(&options.file).ok().filter(|path| path.is_file());
    let source = source.map_or_else(|| "a pipe".to_owned(), |path| format!("`{}`", path.display()));
    let DatabaseOptions {
        authenticator, chain, ..
    } = &options.database;
    let length = options.length.length().letters();
    format!("{source} into `{authenticator}` of the chain `{chain}`, with passwords of {length} characters")
}

impl GeneratedPasswords {
    /// Creates the file, unless an interrupted run has left its seed.
    pub(super) fn open(path: &Path, options: &ImportArgs) -> anyhow::Result<Self> {
        let seed_path = path.with_added_extension("seed");
        let purpose = purpose_of(options);
        let earlier_seed = read_seed(&seed_path, &purpose)?;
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
            purpose,
        })
    }

    /// Call this before a node can store a user.
    pub(super) fn save_seed(&self) -> anyhow::Result<()> {
        let text = Zeroizing::new(format!("{}\n{}\n", hex::encode(self.seed.expose()), self.purpose));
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
                "warning: some stored users may lack a saved password. Keep the secret file `{seed_path}`, with which the next run adds their passwords to `{path}`."
            ));
        } else if let Err(error) = std::fs::remove_file(&self.seed_path) {
            note(&format!(
                "warning: delete `{seed_path}`, because the passwords follow from it ({error})"
            ));
        }
    }
}

fn read_seed(path: &Path, purpose: &str) -> anyhow::Result<Option<PasswordSeed>> {
    let shown = path.display();
    let text = match std::fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => Zeroizing::new(read.with_context(|| format!("cannot read `{shown}`"))?),
    };
    let (digits, earlier_purpose) = text.trim_end().split_once('\n').unwrap_or_default();
    let bytes = Zeroizing::new(hex::decode(digits).unwrap_or_default());
    let Some(seed) = PasswordSeed::from_bytes(&bytes) else {
        bail!("`{shown}` is not the seed of an import. Name another file for the passwords.");
    };
    ensure!(
        earlier_purpose == purpose,
        "`{shown}` belongs to the interrupted import of {earlier_purpose}. Finish that import first, or its users can stay without saved passwords."
    );
    Ok(Some(seed))
}
