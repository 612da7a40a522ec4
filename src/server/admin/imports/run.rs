//! Starts an import, from a call or from a bootstrap file.

use std::fs::File;
use std::sync::atomic::AtomicU64;

use portcullis_client::pb::v1::ImportUsersProgress;
use portcullis_hash::PasswordSeed;
use portcullis_model::auth::{Feature, KeyScope};
use portcullis_store::{Command, WriteOptions, command};
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use super::options::{Algorithms, ImportFile, ImportOptions};
use super::report::ProgressReporter;
use super::service::ImportService;
use super::target::ImportTarget;
use super::writing::ImportTask;
use crate::admin::access::twins::Twins;
use crate::admin::access::{Call, op};
use crate::admin::context::auditing::audit_object;
use crate::admin::context::handle::ReadFor;
use crate::admin::error::{AdminError, UnavailableReason};

/// Messages that wait for a caller who does not read them.
const MESSAGES_AHEAD: usize = 4;
/// Bad rows of a bootstrap file that are logged.
const LOGGED_BAD_ROWS: usize = 100;

/// Held while an import runs on this node.
pub(super) type ImportPermit = OwnedSemaphorePermit;

/// Receives the progress at least every second. An error is the last message.
pub(super) type ImportMessages = mpsc::Receiver<Result<ImportUsersProgress, AdminError>>;

impl ImportService {
    /// Reserves one of the few imports that may run at once on this node. Call it before the file is received.
    pub fn reserve_import(&self, call: &Call<op::ImportUsers>) -> Result<ImportPermit, AdminError> {
        self.reserve_import_in(&call.scope)
    }

    /// A tenant never gets the last place, so that tenants cannot keep other operators waiting.
    pub(super) fn reserve_import_in(&self, scope: &KeyScope) -> Result<ImportPermit, AdminError> {
        let overloaded =
            || AdminError::unavailable(UnavailableReason::Overloaded, "other imports are running on this node");
        let permits = &self.jobs.permits;
        let permit = permits.clone().try_acquire_owned().map_err(|_| overloaded())?;
        if scope.namespace.is_some() && permits.available_permits() == 0 {
            return Err(overloaded());
        }
        Ok(permit)
    }

    /// Starts an import into the database of the call. It ends early when the receiver is dropped, unless it is all or nothing:
    /// a lost connection must not leave half of such a file.
    pub async fn import_users(
        &self,
        call: &Call<op::ImportUsers>,
        permit: ImportPermit,
        mut options: ImportOptions,
        file: ImportFile,
    ) -> Result<ImportMessages, AdminError> {
        options.owner.clone_from(&call.target);
        options.scope.clone_from(&call.scope);
        options.twins = call.twins;
        self.import_as(permit, call.options.clone(), options, file).await
    }

    pub(super) async fn import_as(
        &self,
        permit: ImportPermit,
        author: WriteOptions,
        options: ImportOptions,
        file: ImportFile,
    ) -> Result<ImportMessages, AdminError> {
        self.context.ensure_linearizable(ReadFor::Change).await?;
        if !options.owner.namespace().is_empty() {
            self.context
                .require_finalised("namespaces need", ReadFor::Change)
                .await?;
        }
        if options.twins == Twins::Included {
            self.context
                .require_feature(Feature::Twins, "an import that changes twins needs")
                .await?;
        }
        if options.generates_passwords {
            self.context
                .require_feature(Feature::MergingImports, "an import that generates passwords needs")
                .await?;
        }
        self.start_import(permit, author, options, None, file)
    }

    /// Checks the options of an import, without its file.
    pub(crate) fn check_import(&self, options: &ImportOptions) -> Result<(), AdminError> {
        let algorithms = Algorithms::new(options, self.directory.algorithm_of(&options.owner)?)?;
        options.column_choices(&algorithms).map(drop)
    }

    /// Fills an authenticator from its bootstrap file. Several nodes may do that at once: the first to finish closes the file for
    /// all. Existing users stay as they are.
    pub(crate) async fn import_bootstrap_file(
        &self,
        options: ImportOptions,
        source: &str,
        file: File,
    ) -> Result<ImportUsersProgress, AdminError> {
        let stopping = |_| AdminError::Internal("this node is stopping".into());
        let permit = self.jobs.permits.clone().acquire_owned().await.map_err(stopping)?;
        let write_options = WriteOptions::system();
        let last = Command::from(command::BootstrapUsers {
            owner: options.owner.clone(),
            source: source.to_owned(),
            rows: Vec::new(),
            is_last: true,
            namespaces: Vec::new(),
        });
        let source = Some(source.to_owned());
        let mut messages = self.start_import(permit, write_options.clone(), options, source, Box::new(file))?;
        let mut total = ImportUsersProgress::default();
        while let Some(message) = messages.recv().await {
            let message = match message {
                // Another node has finished the file.
                Err(AdminError::AlreadyExists { .. }) => return Ok(total),
                message => message?,
            };
            let mut bad_rows = [total.bad_rows, message.bad_rows].concat();
            bad_rows.truncate(LOGGED_BAD_ROWS);
            let warnings = [total.warnings, message.warnings].concat();
            total = ImportUsersProgress {
                bad_rows,
                warnings,
                ..message
            };
        }
        match self.context.write(&write_options, last).await {
            Ok(_) | Err(AdminError::AlreadyExists { .. }) => Ok(total),
            Err(error) => Err(error),
        }
    }

    fn start_import(
        &self,
        permit: ImportPermit,
        author: WriteOptions,
        mut options: ImportOptions,
        bootstrap_file: Option<String>,
        file: ImportFile,
    ) -> Result<ImportMessages, AdminError> {
        audit_object(&options.owner, "");
        options.is_before_finalising = self.context.has_first_version();
        options.cluster_version = self.context.store.cluster_version();
        options.merges_on_this_node = options.merges && !self.context.store.has(Feature::MergingImports);
        options.prefixes = self.directory.prefix_reader(&options.owner);
        let algorithms = Algorithms::new(&options, self.directory.algorithm_of(&options.owner)?)?;
        options.column_choices(&algorithms)?;
        options.target = Some(ImportTarget {
            service: self.clone(),
            owner: options.owner.clone(),
            scope: options.scope.clone(),
        });
        if options.generates_passwords && options.password_seed.is_none() {
            options.password_seed = Some(PasswordSeed::random()?);
        }
        let id = match options.request_id.as_str() {
            "" => uuid::Uuid::new_v4().to_string(),
            given => given.to_owned(),
        };
        let task = ImportTask {
            service: self.clone(),
            id,
            author,
            algorithms,
            hashed: AtomicU64::new(0),
            options,
            bootstrap_file,
        };
        let (messages, received) = mpsc::channel(MESSAGES_AHEAD);
        let mut report = ProgressReporter::new(task.options.skip_rows, messages);
        report.progress.takes_columns = task.options.generates_passwords || !task.options.columns.is_empty();
        tokio::spawn(async move {
            task.run(file, report).await;
            drop(permit);
        });
        Ok(received)
    }
}
