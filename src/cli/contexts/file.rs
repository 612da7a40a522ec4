//! The file with the user's contexts.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, ensure};
use etcetera::BaseStrategy as _;
use portcullis_model::text;
use serde::{Deserialize, Serialize};

use crate::cli::terminal::output_file::OutputFile;

const FILE: &str = "contexts.toml";
/// Each context can hold a bundle of CA certificates.
const MAX_BYTES: usize = 16 << 20;

/// How to reach a cluster. It has no `Debug`, so that the keys cannot be printed.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::cli) struct ClusterContext {
    pub(in crate::cli) endpoints: Vec<String>,
    pub(in crate::cli) api_key: Option<String>,
    /// The CA, the client's certificate and its key are PEM.
    pub(in crate::cli) ca: Option<String>,
    pub(in crate::cli) cert: Option<String>,
    pub(in crate::cli) key: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(in crate::cli) struct Contexts {
    pub(in crate::cli) current: Option<String>,
    pub(super) contexts: BTreeMap<String, ClusterContext>,
}

/// `$XDG_CONFIG_HOME/portcullis` or `~/.config/portcullis`. `None` for a user without a home folder.
pub(in crate::cli) fn config_folder() -> Option<PathBuf> {
    Some(etcetera::choose_base_strategy().ok()?.config_dir().join("portcullis"))
}

pub(in crate::cli) fn create_private_folder(folder: &Path) -> anyhow::Result<()> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(folder);
    created.with_context(|| format!("cannot create `{}`", folder.display()))
}

impl Contexts {
    /// Reads the contexts of the user. There are none if the file does not exist.
    pub(in crate::cli) fn load() -> anyhow::Result<Self> {
        match config_folder() {
            Some(folder) => Self::read(&folder.join(FILE)),
            None => Ok(Self::default()),
        }
    }

    fn read(file: &Path) -> anyhow::Result<Self> {
        if !file.exists() {
            return Ok(Self::default());
        }
        let name = file.display();
        let cannot_read = || format!("cannot read the contexts in `{name}`");
        let bytes = text::read_file(file, MAX_BYTES).with_context(cannot_read)?;
        let content = text::decode(&bytes).with_context(cannot_read)?.text;
        // The parser's message can repeat a key.
        toml::from_str(&content).map_err(|error| {
            let before = content.bytes().take(error.span().map_or(0, |span| span.start));
            let line = before.filter(|byte| *byte == b'\n').count() + 1;
            anyhow!("`{name}` is damaged in line {line}. Correct it, or delete the file and add the contexts again.")
        })
    }

    /// Changes the file in one step. Commands that run at the same time wait for each other.
    pub(super) fn change<T>(folder: &Path, change: impl FnOnce(&mut Self) -> anyhow::Result<T>) -> anyhow::Result<T> {
        create_private_folder(folder)?;
        let lock = File::open(folder).and_then(|lock| lock.lock().map(|()| lock));
        let _lock = lock.with_context(|| format!("cannot lock `{}`", folder.display()))?;
        let path = folder.join(FILE);
        // A link to the file stays a link.
        let path = path.canonicalize().unwrap_or(path);
        let mut contexts = Self::read(&path)?;
        let result = change(&mut contexts)?;
        let content = toml::to_string(&contexts)?;
        ensure!(
            content.len() <= MAX_BYTES,
            "all contexts together may have {}. Remove one first.",
            text::byte_size(MAX_BYTES)
        );
        let mut file = OutputFile::create(&path)?;
        file.write(content.as_bytes())?;
        file.finish()?;
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn add(folder: &Path, name: &str) -> anyhow::Result<()> {
        Contexts::change(folder, |all| {
            all.contexts.insert(name.to_owned(), ClusterContext::default());
            Ok(())
        })
    }

    #[test]
    fn the_file_is_private_and_changes_at_the_same_time_are_all_kept() {
        let home = tempfile::tempdir().unwrap();
        let folder = &home.path().join("portcullis");
        std::thread::scope(|scope| {
            for name in ["a", "b.c", "d", "e"] {
                scope.spawn(move || add(folder, name).unwrap());
            }
        });
        assert_eq!(Contexts::read(&folder.join(FILE)).unwrap().contexts.len(), 4);
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(folder), mode(&folder.join(FILE))), (0o700, 0o600));
    }

    #[test]
    fn a_damaged_file_is_kept_and_reported_without_its_keys() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(FILE);
        for damaged in [
            "[contexts.a]\nendpoints = \"pck_a_hush\"",
            "[contexts.a]\napi_key = pck_a_hush",
        ] {
            fs::write(&file, damaged).unwrap();
            let error = format!("{:#}", add(folder.path(), "b").unwrap_err());
            assert!(
                error.contains("is damaged in line 2") && !error.contains("hush"),
                "{error}"
            );
            assert_eq!(fs::read_to_string(&file).unwrap(), damaged);
        }
    }
}
