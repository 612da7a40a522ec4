//! Fills built-in databases from the bootstrap files that their settings name: once in the whole cluster.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use portcullis_backends::{Bootstrap, bootstrap_of};
use portcullis_client::pb::v1::ImportUsersProgress;
use portcullis_foreign::user_files::ImportFormat;
use portcullis_model::auth::{AuthenticatorFeed as _, AuthenticatorKey};
use rustix::fs::{Mode, OFlags};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;
use crate::admin::imports::options::{ImportOptions, PasswordType};
use crate::admin::{AdminContext, AdminServices, ImportService};

/// How long a follower waits until another node imports some users. Then it imports the file itself.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(10);
/// Time until the next attempt after an error that can pass, or while a file is missing. Shorter than [`PROGRESS_TIMEOUT`], so that the
/// leader finds a new file before the followers import it too.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Imports the bootstrap files of all authenticators in the background.
pub struct Bootstrapper {
    context: Arc<AdminContext>,
    imports: Arc<ImportService>,
    folder: PathBuf,
    /// Authenticators with their revision whose file this node cannot open. The error is logged once. The node tries again, because
    /// operators often create the file after they have read the error.
    unopened: BTreeMap<AuthenticatorKey, u64>,
    /// Authenticators with their revision whose file is invalid. The node tries again when they have changed.
    invalid: BTreeMap<AuthenticatorKey, u64>,
}

impl Bootstrapper {
    /// Only files in `folder` are read.
    pub fn new(admin: &AdminServices, folder: PathBuf) -> Self {
        Self {
            context: Arc::clone(&admin.context),
            imports: Arc::clone(&admin.imports),
            folder,
            unopened: BTreeMap::new(),
            invalid: BTreeMap::new(),
        }
    }

    /// Imports at start and after every change of an authenticator, until the sender is dropped.
    pub async fn run(mut self, mut changes: watch::Receiver<u64>) {
        loop {
            changes.mark_unchanged();
            let changed = if self.import_all().await {
                changes.changed().await
            } else {
                timeout(RETRY_INTERVAL, changes.changed()).await.unwrap_or(Ok(()))
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Imports all files that are not marked as imported. Returns `false` if one has to be tried again.
    pub(crate) async fn import_all(&mut self) -> bool {
        let mut is_done = true;
        for record in self.context.store.authenticators() {
            let Some(bootstrap) = bootstrap_of(&record) else {
                continue;
            };
            let owner = &record.key;
            let revision = record.revision;
            if self.context.store.is_chain_of_site(&owner.chain) {
                continue;
            }
            if self.invalid.get(owner) == Some(&revision) || self.is_imported(owner, &bootstrap) {
                continue;
            }
            // A node that still lacks the file need not wait for other nodes again.
            if self.unopened.get(owner) == Some(&revision) && self.open(&bootstrap).await.is_err() {
                is_done = false;
                continue;
            }
            let chain = &owner.chain;
            let authenticator = &owner.id;
            let file = &bootstrap.file;
            match self.import(owner, revision, &bootstrap).await {
                Ok(is_opened) => is_done &= is_opened,
                Err(error @ (AdminError::Unavailable { .. } | AdminError::Deadline(_))) => {
                    tracing::debug!(chain, authenticator, file, %error, "bootstrap file not imported yet");
                    is_done = false;
                }
                Err(error) => {
                    tracing::warn!(chain, authenticator, file, %error, "bootstrap file not imported on this node");
                    self.invalid.insert(owner.clone(), revision);
                }
            }
        }
        is_done
    }

    fn is_imported(&self, owner: &AuthenticatorKey, bootstrap: &Bootstrap) -> bool {
        self.context.store.is_bootstrapped(owner, &bootstrap.file)
    }

    async fn open(&self, bootstrap: &Bootstrap) -> io::Result<File> {
        let folder = self.folder.clone();
        let name = bootstrap.file.clone();
        spawn_blocking(move || open_in_folder(&folder, &name)).await?
    }

    /// Returns `false` if this node cannot open the file.
    async fn import(
        &mut self,
        owner: &AuthenticatorKey,
        revision: u64,
        bootstrap: &Bootstrap,
    ) -> Result<bool, AdminError> {
        self.context.ensure_linearizable(ReadFor::Change).await?;
        if self.is_imported(owner, bootstrap)
            || (!self.context.cluster.is_leader() && self.another_node_imports(owner, bootstrap).await)
        {
            return Ok(true);
        }
        let chain = &owner.chain;
        let authenticator = &owner.id;
        let file = &bootstrap.file;
        let opened = match self.open(bootstrap).await {
            Ok(opened) => opened,
            Err(error) if error.kind() == ErrorKind::NotFound && *file == Bootstrap::EMQX_DEFAULT => return Ok(true),
            Err(error) => {
                let folder = self.folder.display();
                tracing::warn!(chain, authenticator, file, %folder, %error, "bootstrap file not opened, trying again");
                self.unopened.insert(owner.clone(), revision);
                return Ok(false);
            }
        };

        let options = ImportOptions {
            owner: owner.clone().into(),
            format: ImportFormat::of_file(&bootstrap.file),
            password_type: Some(if bootstrap.is_hashed {
                PasswordType::Hash
            } else {
                PasswordType::Plain
            }),
            ..ImportOptions::default()
        };
        let result = self.imports.import_bootstrap_file(options, file, opened).await?;
        log_result(owner, file, &result);
        Ok(true)
    }

    /// Waits as long as users are added, and returns whether another node has imported the file.
    async fn another_node_imports(&self, owner: &AuthenticatorKey, bootstrap: &Bootstrap) -> bool {
        let store = &self.context.store;
        let mut applied = store.watch_applied();
        loop {
            let users = store.user_count();
            let progress = applied.wait_for(|_| self.is_imported(owner, bootstrap) || store.user_count() != users);
            let has_progress = matches!(timeout(PROGRESS_TIMEOUT, progress).await, Ok(Ok(_)));
            if self.is_imported(owner, bootstrap) {
                return true;
            }
            if !has_progress {
                return false;
            }
        }
    }
}

fn log_result(owner: &AuthenticatorKey, file: &str, result: &ImportUsersProgress) {
    let chain = &owner.chain;
    let authenticator = &owner.id;
    for row in &result.bad_rows {
        tracing::warn!(
            file,
            line = row.line,
            column = row.column,
            reason = row.reason,
            "bad row in bootstrap file"
        );
    }
    for warning in &result.warnings {
        tracing::warn!(file, warning, "warning about bootstrap file");
    }
    let created = result.created;
    let failed = result.failed;
    let unchanged = result.total - created - failed;
    tracing::info!(
        chain,
        authenticator,
        file,
        created,
        unchanged,
        failed,
        "bootstrap file imported"
    );
}

/// Opens a file whose name an operator has chosen. It must be in the folder of this node. Links are followed, because mounted files may
/// be links, but not out of the folder. Blocking.
fn open_in_folder(folder: &Path, name: &str) -> io::Result<File> {
    let folder = fs::canonicalize(folder)?;
    // An absolute name replaces the folder.
    let name = Path::new(name);
    let has_parent = name.components().any(|part| part == Component::ParentDir);
    let path = fs::canonicalize(folder.join(name));
    if has_parent || path.as_ref().is_ok_and(|path| !path.starts_with(&folder)) {
        let why = "it is not in the folder `admin.bootstrap_dir`";
        return Err(io::Error::new(ErrorKind::PermissionDenied, why));
    }
    let path = path?;
    if !fs::metadata(&path)?.is_file() {
        return Err(io::Error::new(ErrorKind::InvalidInput, "it is not a file"));
    }
    // The path may have been replaced since, so no link is followed any more.
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(File::from(rustix::fs::open(&path, flags, Mode::empty())?))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_files_within_the_folder_are_read() {
        let error = |folder: &Path, name: &str| open_in_folder(folder, name).unwrap_err().kind();
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("bootstrap");
        fs::create_dir_all(folder.join("deep")).unwrap();
        fs::create_dir_all(root.path().join("bootstrap-other")).unwrap();
        let secret = root.path().join("secret.csv");
        for file in [
            &secret,
            &root.path().join("bootstrap-other/users.csv"),
            &folder.join("deep/users.csv"),
        ] {
            fs::write(file, "user_id,password\n").unwrap();
        }
        symlink(&secret, folder.join("link.csv")).unwrap();
        symlink(root.path(), folder.join("up")).unwrap();
        symlink("deep/users.csv", folder.join("mounted.csv")).unwrap();

        let inside = folder.join("deep/users.csv");
        for name in [
            "deep/users.csv",
            "./deep/users.csv",
            "mounted.csv",
            inside.to_str().unwrap(),
        ] {
            assert!(open_in_folder(&folder, name).is_ok(), "{name}");
        }
        let beside = root.path().join("bootstrap-other/users.csv");
        for name in [
            "link.csv",
            "up/secret.csv",
            "../secret.csv",
            "deep/../../secret.csv",
            secret.to_str().unwrap(),
            beside.to_str().unwrap(),
            "/etc/passwd",
        ] {
            assert_eq!(error(&folder, name), ErrorKind::PermissionDenied, "{name}");
        }
        assert_eq!(error(&folder, "deep"), ErrorKind::InvalidInput);
        for name in ["nothing.csv", "${EMQX_ETC_DIR}/auth-built-in-db-bootstrap.csv"] {
            assert_eq!(error(&folder, name), ErrorKind::NotFound, "{name}");
        }
        assert_eq!(error(&root.path().join("none"), "x.csv"), ErrorKind::NotFound);
    }
}
