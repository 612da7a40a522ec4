//! Runs an import: hashes passwords, writes batches to the cluster, and reports the progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use portcullis_client::pb::v1::{UserPassword, UserWarning};
use portcullis_hash::{Algorithm, HashError, Lane};
use portcullis_model::auth::{PasswordRecord, Secret, StatedFields, UserDirectory as _, UserField, UserRecord};
use portcullis_store::{
    Command, ImportCounts, NewUser, OnConflict, Outcome, TypedOutcome, WriteOptions, WriteResponse, command,
};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_stream::wrappers::ReceiverStream;

use super::batches::{Batch, read_batches};
use super::comparison::ImportComparison;
use super::options::{Algorithms, ImportFile, ImportOptions};
use super::report::ProgressReporter;
use super::rows::{ImportedUser, PasswordSource};
use super::service::ImportService;
use super::twins::{TwinRow, twin_commands};
use crate::admin::context::handle::{ReadFor, accepted};
use crate::admin::error::{AdminError, UnavailableReason};
use crate::admin::safeguards::{UserCheck, UserWrite};

/// The reader of the file is at most this many batches ahead.
const BATCHES_AHEAD: usize = 2;
/// Batches that are written at once.
const MAX_WRITES: u32 = 4;
const HASH_RETRY: Duration = Duration::from_millis(200);
const HASH_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a batch waits for a leader with a quorum.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(30);
const QUORUM_RETRY: Duration = Duration::from_millis(500);
const REPORT_EVERY: Duration = Duration::from_secs(1);

/// A row to write.
pub(super) struct HashedUser {
    pub(super) namespace: String,
    pub(super) user_id: String,
    pub(super) record: NewUser,
    pub(super) stated: StatedFields,
    /// The password, if the file has it in plain text.
    pub(super) plain_password: Option<Secret>,
    /// False if a user that exists keeps its password.
    pub(super) sets_password: bool,
    pub(super) twins: Vec<TwinRow>,
}

/// The record of the user must have its hash already.
impl From<ImportedUser> for HashedUser {
    fn from(user: ImportedUser) -> Self {
        Self {
            sets_password: matches!(user.source, PasswordSource::File),
            namespace: user.namespace,
            user_id: user.user_id,
            record: user.record,
            stated: user.stated,
            plain_password: user.plain_password,
            twins: Vec::new(),
        }
    }
}

impl HashedUser {
    /// The fields with which the row replaces its user, as far as it has them.
    const fn all_fields(&self) -> StatedFields {
        let mut fields = StatedFields::all();
        if !self.sets_password {
            fields.remove(UserField::Password);
        }
        fields
    }
}

/// An import that is running.
pub(super) struct ImportTask {
    pub(super) service: ImportService,
    pub(super) id: String,
    pub(super) author: WriteOptions,
    pub(super) algorithms: Algorithms,
    /// The number of plain passwords that have been hashed.
    pub(super) hashed: AtomicU64,
    pub(super) options: ImportOptions,
    /// Name of the bootstrap file that is imported.
    pub(super) bootstrap_file: Option<String>,
}

impl ImportTask {
    pub(super) async fn run(&self, file: ImportFile, mut report: ProgressReporter) {
        let (sender, batches) = mpsc::channel(BATCHES_AHEAD);
        let options = self.options.clone();
        let algorithms = self.algorithms.clone();
        let reading = spawn_blocking(move || read_batches(file, &options, &algorithms, sender));
        let mut check = UserCheck::new(&self.service.safeguards, &self.options.owner, &self.options.scope);
        let written = self.write_all(batches, &mut check, &mut report).await;
        report.progress.warnings.extend(UserWarning::sentences(&check.finish()));
        if self.options.dry_run && self.options.all_or_nothing {
            report.warn_of_withheld_rows();
        }
        let result = match written {
            Ok(()) if self.options.stop.is_cancelled() => Err(AdminError::import_stopped()),
            // A file that was not read to its end is not a shorter file.
            Ok(()) => reading
                .await
                .unwrap_or_else(|error| Err(AdminError::Internal(format!("cannot read the file: {error}")))),
            Err(error) => Err(error),
        };
        report.finish(result).await;
    }

    /// Writes several batches at once, and counts them in the order of the file.
    async fn write_all(
        &self,
        batches: mpsc::Receiver<Batch>,
        check: &mut UserCheck<'_>,
        report: &mut ProgressReporter,
    ) -> Result<(), AdminError> {
        let permits = Semaphore::new(MAX_WRITES as usize);
        let mut comparison = ImportComparison::new(&self.service, &self.options);
        let prepared = ReceiverStream::new(batches).then(|batch| self.prepare(comparison.compare(batch)));
        // The batches that are being written are still counted.
        let prepared = prepared.take_until(self.options.stop.cancelled());
        let prepared = prepared.inspect_ok(|(_, users)| {
            for user in users {
                self.review(user, check);
            }
        });
        let written = prepared.map(|prepared| async {
            let (batch, users) = prepared?;
            // The last row of a user wins. So a batch that replaces earlier rows is written after them, and before all later batches.
            // The semaphore is fair.
            let needed = if batch.replaces_earlier_rows { MAX_WRITES } else { 1 };
            let _permits = permits.acquire_many(needed).await;
            let outcome = self.write(batch.first_row, batch.rows, users).await?;
            Ok::<_, AdminError>((batch, outcome))
        });
        // Boxed, because the compiler does not see that the unnamed type is `Send` (rust-lang/rust#102211).
        let mut written = written.buffered(MAX_WRITES as usize).boxed();
        let mut ticks = interval(REPORT_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                next = written.next() => match next.transpose()? {
                    Some((batch, outcome)) => report.add(batch, outcome).await,
                    None => return Ok(()),
                },
                _ = ticks.tick() => {
                    report.progress.hashed_passwords = self.hashed.load(Ordering::Relaxed);
                    if let Some(node) = self.service.context.cluster.slow_node() {
                        report.warn_of_slow_node(node);
                    }
                    report.send();
                }
                () = report.messages.closed(), if !self.options.all_or_nothing => return Ok(()),
            }
        }
    }

    /// Runs the safeguards on a row that is not written yet.
    fn review(&self, user: &HashedUser, check: &mut UserCheck<'_>) {
        // Most rows of a large import end here.
        if !check.can_have_twins() && user.record.groups.is_empty() && !self.options.merges {
            return;
        }
        let key = self.options.owner.in_namespace(&user.namespace).user(&user.user_id);
        let before = self.service.directory.user_record(&key);
        let mut named = if self.options.merges {
            user.stated
        } else {
            user.all_fields()
        };
        let mut wanted = user.record.clone();
        if let Some(before) = &before {
            if self.options.on_conflict == OnConflict::Skip {
                return;
            }
            if wanted.password == before.password
                || self.service.context.store.has_upgraded(&key, before, &wanted.password)
            {
                named.remove(UserField::Password);
            }
            wanted = named.merge(&wanted, before);
            if before.old_password_at(self.service.context.clock.now()).is_none() {
                named.remove(UserField::OldPassword);
            }
        }
        // The row will get a later revision than any stored user has.
        let wanted = &wanted.into_record(u64::MAX, self.service.context.clock.now());
        check.plan_twins(user.twins.iter().map(TwinRow::planned).collect());
        check.review(UserWrite {
            key: &key,
            before: before.as_deref(),
            wanted,
            named,
        });
    }

    fn stored_user(&self, namespace: &str, user_id: &str) -> Option<Arc<UserRecord>> {
        let owner = self.options.owner.in_namespace(namespace);
        self.service
            .context
            .store
            .user(owner.chain(), owner.stored_id(), user_id)
    }

    async fn prepare(&self, mut batch: Batch) -> Result<(Batch, Vec<HashedUser>), AdminError> {
        let mut users = self.hash_all(&mut batch).await?;
        self.add_twins(&mut batch, &mut users).await?;
        Ok((batch, users))
    }

    /// Hashes the passwords of a batch. A dry run counts what would happen instead.
    async fn hash_all(&self, batch: &mut Batch) -> Result<Vec<HashedUser>, AdminError> {
        let mut users = std::mem::take(&mut batch.users);
        if self.options.dry_run {
            for user in &mut users {
                let stored = self.stored_user(&user.namespace, &user.user_id);
                if let Some(stored) = &stored {
                    user.record = self.predicted_record(user, stored).await?;
                }
                predict(user, stored.as_deref(), self.options.on_conflict, &mut batch.counts);
            }
            return Ok(users.into_iter().map(HashedUser::from).collect());
        }
        batch.generated = users.iter().filter_map(|user| self.generated_password(user)).collect();
        if users.iter().all(|user| user.plain_password.is_none()) {
            return Ok(users.into_iter().map(HashedUser::from).collect());
        }
        // Each thread has its next password waiting.
        let at_once = 2 * self.service.context.hasher.max_running();
        let users = stream::iter(users).map(|user| self.hash(user)).buffered(at_once);
        users.try_collect().await
    }

    fn generated_password(&self, user: &ImportedUser) -> Option<UserPassword> {
        let PasswordSource::Generated(password) = &user.source else {
            return None;
        };
        Some(UserPassword {
            user_id: user.user_id.clone(),
            password: String::from_utf8_lossy(password.expose()).into_owned(),
            namespace: self.options.owner.in_namespace(&user.namespace).namespace().to_owned(),
        })
    }

    /// The record that an import would compare with the stored user.
    async fn predicted_record(&self, user: &ImportedUser, stored: &UserRecord) -> Result<NewUser, AdminError> {
        let mut record = user.record.clone();
        if !matches!(user.source, PasswordSource::File) {
            record.password.clone_from(&stored.password);
        }
        if record.password != stored.password {
            let name = self.options.owner.in_namespace(&user.namespace).user(&user.user_id);
            if self.service.context.store.has_upgraded(&name, stored, &record.password) {
                record.password.clone_from(&stored.password);
            }
        }
        if self.options.compares_passwords
            && let Some(password) = &user.plain_password
        {
            record.password = self
                .hash_when_free(password, self.algorithms.of_plain(&user.source), Some(stored))
                .await?;
            self.hashed.fetch_add(1, Ordering::Relaxed);
        }
        if self.options.merges {
            return Ok(user.stated.merge(&record, stored));
        }
        Ok(record)
    }

    async fn hash(&self, mut user: ImportedUser) -> Result<HashedUser, AdminError> {
        if let Some(password) = &user.plain_password {
            let replaced = match self.options.on_conflict {
                OnConflict::Replace => self.stored_user(&user.namespace, &user.user_id),
                OnConflict::Skip => None,
            };
            user.record.password = self
                .hash_when_free(password, self.algorithms.of_plain(&user.source), replaced.as_deref())
                .await?;
            self.hashed.fetch_add(1, Ordering::Relaxed);
        }
        Ok(user.into())
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "backoff: nothing reports when the hashing queue has room"
    )]
    pub(super) async fn hash_when_free(
        &self,
        password: &Secret,
        algorithm: &Algorithm,
        replaced: Option<&UserRecord>,
    ) -> Result<PasswordRecord, HashError> {
        let deadline = Instant::now() + HASH_TIMEOUT;
        let hash = loop {
            match self.hash_password(password, algorithm, replaced).await {
                Err(HashError::Overloaded) if Instant::now() < deadline => tokio::time::sleep(HASH_RETRY).await,
                hash => break hash?,
            }
        };
        Ok(PasswordRecord::new(hash))
    }

    /// Returns the user's present hash if it has the same password, because a new hash would disconnect the user's clients.
    async fn hash_password(
        &self,
        password: &Secret,
        algorithm: &Algorithm,
        user: Option<&UserRecord>,
    ) -> Result<String, HashError> {
        let hasher = &self.service.context.hasher;
        if let Some(present) = user.map(|user| user.password.expose())
            && hasher.is_current_hash(present, algorithm, password.expose()).await?
        {
            return Ok(present.to_owned());
        }
        hasher.hash_in(Lane::Background, algorithm, password.expose()).await
    }

    /// Merges for a cluster that is not finalised. A change of a user between this read and the write of its batch is lost.
    async fn merge_with_stored(&self, users: &mut [HashedUser]) -> Result<(), AdminError> {
        self.service.context.ensure_linearizable(ReadFor::Change).await?;
        for user in users {
            if let Some(stored) = self.stored_user(&user.namespace, &user.user_id) {
                user.record = user.stated.merge(&user.record, &stored);
            }
        }
        Ok(())
    }

    /// Writes the users of a batch. Returns `None` if it has none, and in a dry run.
    async fn write(
        &self,
        first_row: u64,
        row_count: u64,
        mut users: Vec<HashedUser>,
    ) -> Result<Option<TypedOutcome<ImportCounts>>, AdminError> {
        if users.is_empty() || self.options.dry_run {
            return Ok(None);
        }
        let mut stated_fields = Vec::new();
        if self.options.merges_on_this_node {
            self.merge_with_stored(&mut users).await?;
        } else if self.options.merges {
            stated_fields.extend(users.iter().map(|user| user.stated));
        } else if self.options.generates_passwords {
            stated_fields.extend(users.iter().map(HashedUser::all_fields));
        }

        let mut rows = Vec::with_capacity(users.len());
        let mut plain = Vec::with_capacity(users.len());
        let mut namespaces = Vec::with_capacity(users.len());
        let mut twin_rows = Vec::new();
        for user in users {
            twin_rows.extend(user.twins);
            rows.push((user.user_id, user.record));
            plain.push(user.plain_password);
            namespaces.push(user.namespace);
        }
        if namespaces.iter().all(String::is_empty) {
            namespaces.clear();
        }

        let owner = self.options.owner.clone();
        let command = match self.bootstrap_file.clone() {
            Some(source) => Command::from(command::BootstrapUsers {
                owner,
                source,
                rows,
                namespaces,
                is_last: false,
            }),
            None => Command::from(command::WithTwins {
                twins: twin_commands(twin_rows, owner.namespace()),
                own: command::ImportUsers {
                    owner,
                    rows,
                    namespaces,
                    on_conflict: self.options.on_conflict,
                    stated_fields,
                },
            }),
        };
        // A batch that was cut short because the upload broke off is another one than the whole batch.
        let options = WriteOptions {
            request_id: portcullis_store::import_request_id(&self.id, &format!("{first_row}+{row_count}")),
            ..self.author.clone()
        };
        let outcome = self.commit(&options, command, &plain).await?;
        Ok(Some(outcome.typed()))
    }

    /// Commits a batch, and waits for a new leader if there is none. The request id makes sure that it is applied once.
    #[expect(
        clippy::disallowed_methods,
        reason = "backoff: nothing reports when there is a leader again"
    )]
    async fn commit(
        &self,
        options: &WriteOptions,
        command: Command,
        plain: &[Option<Secret>],
    ) -> Result<Outcome, AdminError> {
        // Rows that this node has merged would become outdated while they wait.
        let can_wait = !self.options.merges_on_this_node;
        // The first attempt can have waited long for a slow member.
        let mut deadline = None;
        let WriteResponse { outcome, first_attempt } = loop {
            let result = self
                .service
                .context
                .cluster
                .write_once(options, Box::new(command.clone()))
                .await;
            let error = match result {
                Ok(response) => break response,
                Err(error) => AdminError::from(error),
            };
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + QUORUM_TIMEOUT);
            if !can_wait || !may_lack_leader(&error) || Instant::now() >= deadline {
                return Err(error);
            }
            tokio::time::sleep(QUORUM_RETRY).await;
        };
        if let Some(first) = first_attempt {
            self.service
                .context
                .check_retry(first, &outcome, command, plain)
                .await?;
        }
        accepted(outcome)
    }
}

fn may_lack_leader(error: &AdminError) -> bool {
    match error {
        AdminError::Deadline(_) => true,
        AdminError::Unavailable { reason, .. } => *reason == UnavailableReason::NoQuorum,
        _ => false,
    }
}

/// Counts what an import would do with this user.
pub(super) fn predict(
    user: &ImportedUser,
    stored: Option<&UserRecord>,
    on_conflict: OnConflict,
    counts: &mut ImportCounts,
) {
    let is_equal = match (user.earlier, stored) {
        (Some(earlier), _) => earlier.is_equal,
        (None, Some(stored)) => user.record.adds_nothing_to(stored),
        (None, None) => false,
    };
    let count = if stored.is_some() && on_conflict == OnConflict::Skip {
        &mut counts.skipped
    } else if stored.is_none() && user.earlier.is_none() {
        &mut counts.created
    } else if is_equal {
        &mut counts.unchanged
    } else {
        &mut counts.replaced
    };
    *count += 1;
}
