//! The folder of a node's secret files, and the contents that an open authenticator uses.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use portcullis_model::auth::{PublicFiles, Secret};
use portcullis_model::text::{MAX_PEM_BYTES, read_file};

use super::values::{SecretField, SecretSource, named_secrets, secret_fields};

const UNREADABLE_FILE: &str = "cannot read the secret in";
pub(crate) const MISSING_VARIABLE: &str = "this node has no variable";

/// Whether a status says that a node lacks a `file:` or `env:` value. Nodes of all releases report their status as text.
pub fn names_missing_secret(error: &str) -> bool {
    error.contains(UNREADABLE_FILE) || error.contains(MISSING_VARIABLE)
}

/// A file that is *held* keeps its content, whatever happens on the disk. All others are read at each use.
#[derive(Clone, Debug, Default)]
pub struct SecretFolder {
    path: PathBuf,
    held: FileContents,
    /// A site has these from its centre, and does not read them itself.
    copied: Arc<PublicFiles>,
    /// Whether the authenticator's settings have a `file:` or `env:` value.
    pub(crate) is_in_use: bool,
}

/// The files of an authenticator that differ from their held contents.
#[derive(Default)]
pub(crate) struct ChangedFiles {
    /// Keys, CAs and CRLs say whom this node trusts, so they apply at once.
    pub(crate) trust: FileContents,
    /// Passwords, tokens and client certificates apply when the backend has accepted them.
    pub(crate) credentials: FileContents,
    pub(crate) unreadable: Vec<PathBuf>,
}

#[derive(Clone)]
pub(crate) struct RefusedFiles {
    pub(crate) contents: FileContents,
    pub(crate) why: String,
}

pub(crate) type FileContents = BTreeMap<PathBuf, Arc<Secret>>;

impl<P: Into<PathBuf>> From<P> for SecretFolder {
    fn from(path: P) -> Self {
        Self {
            path: path.into(),
            ..Self::default()
        }
    }
}

/// The methods that read files block.
impl SecretFolder {
    pub(crate) fn with_copied(&self, copied: &Arc<PublicFiles>) -> Self {
        Self {
            copied: Arc::clone(copied),
            ..self.clone()
        }
    }

    pub(crate) fn copy_of(&self, source: &SecretSource) -> Option<&[u8]> {
        if source.value().is_some() {
            return None;
        }
        self.copied.get(&String::from(source.clone())).map(Vec::as_slice)
    }

    pub(crate) fn read(&self, name: &Path, limit: usize) -> Result<Secret, String> {
        match self.held.get(name) {
            Some(content) if content.expose().len() <= limit => Ok(Secret::clone(content)),
            _ => self.read_from_disk(name, limit),
        }
    }

    /// Whether this node can read a `file:NAME` or `env:NAME`.
    pub fn has(&self, name: &str) -> bool {
        SecretSource::try_from(name.to_owned()).is_ok_and(|source| source.read(self, MAX_PEM_BYTES).is_ok())
    }

    fn read_from_disk(&self, name: &Path, limit: usize) -> Result<Secret, String> {
        let path = self.path.join(name);
        let bytes = read_file(&path, limit).map(|bytes| Secret::new(bytes.as_slice()));
        bytes.map_err(|error| format!("{UNREADABLE_FILE} `{}`: {error}", path.display()))
    }

    /// Holds all files that these settings name. A credential that is held already keeps its content, because the new one is untested.
    pub(crate) fn holding_all(&self, settings: &str) -> Self {
        let mut files = self.changes(settings);
        files.credentials.retain(|name, _| !self.held.contains_key(name));
        Self {
            is_in_use: !named_secrets(settings).is_empty(),
            ..self.holding(&files.trust).holding(&files.credentials)
        }
    }

    /// Takes over the credentials of an earlier instance that the new settings still name.
    pub(crate) fn with_credentials_of(&self, earlier: &Self, settings: &str) -> Self {
        let mut kept = FileContents::new();
        for SecretField { path, source } in secret_fields("", &serde_json::from_str(settings).unwrap_or_default()) {
            if let SecretSource::File(name) = source
                && !grants_trust(&path)
                && let Some(content) = earlier.held.get(&name)
            {
                kept.insert(name, Arc::clone(content));
            }
        }
        self.holding(&kept)
    }

    pub(crate) fn holding(&self, files: &FileContents) -> Self {
        let mut folder = self.clone();
        folder.held.extend(files.clone());
        folder
    }

    pub(crate) fn changes(&self, settings: &str) -> ChangedFiles {
        let mut changes = ChangedFiles::default();
        for SecretField { path, source } in secret_fields("", &serde_json::from_str(settings).unwrap_or_default()) {
            if self.copy_of(&source).is_some() {
                continue;
            }
            let SecretSource::File(name) = source else {
                continue;
            };
            let held = self.held.get(&name);
            let Ok(content) = self.read_from_disk(&name, MAX_PEM_BYTES) else {
                changes.unreadable.extend(held.map(|_| name));
                continue;
            };
            if held.is_some_and(|held| held.expose() == content.expose()) {
                continue;
            }
            let files = if grants_trust(&path) {
                &mut changes.trust
            } else {
                &mut changes.credentials
            };
            files.insert(name, Arc::new(content));
        }
        changes
    }
}

fn grants_trust(field: &str) -> bool {
    field.ends_with("/cacertfile") || ["/crlfile", "/secret", "/public_key"].contains(&field)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_held_file_keeps_its_content_and_its_change_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let settings =
            r#"{"password": "file:a", "ssl": {"keyfile": "file:b", "cacertfile": "file:c"}, "public_key": ["file:d"]}"#;
        let write_all = |text| ["a", "b", "c", "d"].map(|name| std::fs::write(dir.path().join(name), text).unwrap());
        write_all("old");
        let folder = SecretFolder::from(dir.path()).holding_all(settings);
        assert!(folder.changes(settings).credentials.is_empty());
        write_all("new");
        let changes = folder.changes(settings);
        assert!(changes.credentials.keys().eq(["a", "b"].map(Path::new)));
        assert!(changes.trust.keys().eq(["c", "d"].map(Path::new)));
        assert_eq!(folder.read(Path::new("a"), 10).unwrap().expose(), b"old");
    }
}
