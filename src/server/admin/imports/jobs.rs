//! Imports of files that were uploaded in the dashboard. They run on the node that received the file. Every node shows them,
//! because their progress is part of the node reports.

use std::collections::VecDeque;
use std::fs::File;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_client::pb::v1::ImportUsersProgress;
use portcullis_cluster::{ImportRepetition, ImportReport, ImportState, request};
use portcullis_model::auth::{BoundedTable, BoxFuture, Feature, UserOwner};
use tokio::sync::{Semaphore, oneshot};
use tokio_util::sync::CancellationToken;

use super::handover::GeneratedPasswords;
use super::incoming::IncomingFile;
use super::kept::{RepeatRequest, WaitingImports};
use super::options::ImportOptions;
use super::run::ImportPermit;
use super::service::ImportService;
use super::upload::{JobFile, UploadTask};
use crate::admin::access::twins::Twins;
use crate::admin::access::{Call, op};
use crate::admin::error::AdminError;

/// Imports that may run at once on a node.
const MAX_RUNNING: usize = 2;
/// Imports that a node remembers, running ones included.
const MAX_JOBS: usize = 8;
/// Size of the bad rows that are kept of an import.
const MAX_BAD_ROW_BYTES: usize = 2 << 20;
/// A node confirms with a quorum before it starts an import.
const REPEAT_TIMEOUT: Duration = Duration::from_secs(15);
const NOT_KEPT: &str = "the file is no longer kept: choose it again";

/// An uploaded file that is imported in the background.
pub struct Upload {
    /// The name of the file on the operator's machine.
    pub name: String,
    /// About how many rows the file has.
    pub rows: u64,
    /// The file, at its beginning.
    pub file: File,
    /// The id of the session that may import it again.
    pub session: String,
}

/// The imports of this node.
pub struct ImportJobs {
    /// One permit for each import that may run at once, from whichever interface.
    pub(super) permits: Arc<Semaphore>,
    /// The oldest job is the first.
    jobs: Mutex<VecDeque<ImportJob>>,
    pub(super) waiting: Mutex<WaitingImports>,
    /// The files that callers of the API are sending.
    pub(super) incoming: Mutex<Vec<Weak<IncomingFile>>>,
}

struct ImportJob {
    report: ImportReport,
    /// CSV without a header.
    bad_rows: Vec<u8>,
    stop: CancellationToken,
    passwords: GeneratedPasswords,
}

/// An import and the node that runs it.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeImport {
    /// Node id.
    pub node: u64,
    /// Whether the node has reported within the last seconds.
    pub answered: bool,
    /// The last known progress.
    pub report: ImportReport,
}

impl Default for ImportJobs {
    fn default() -> Self {
        Self {
            permits: Arc::new(Semaphore::new(MAX_RUNNING)),
            jobs: Mutex::default(),
            waiting: Mutex::default(),
            incoming: Mutex::default(),
        }
    }
}

impl ImportJobs {
    /// The progress of all remembered imports, for the node report.
    pub fn reports(&self) -> Vec<ImportReport> {
        let mut reports: Vec<_> = self.jobs.lock().iter_mut().map(ImportJob::current_report).collect();
        let waiting = self.waiting.lock();
        for report in &mut reports {
            report.kept_for = waiting.get(&report.id).map_or("", |import| &import.session).to_owned();
        }
        reports
    }

    /// Imports the kept file of an earlier import, if the same session asks.
    pub async fn repeat(&self, repetition: ImportRepetition) -> Result<(), String> {
        let requests = match self.waiting.lock().get(&repetition.id) {
            Some(import) if import.session == repetition.session => import.requests.clone(),
            _ => return Err(NOT_KEPT.to_owned()),
        };
        let (reply, result) = oneshot::channel();
        requests
            .send(RepeatRequest { repetition, reply })
            .await
            .map_err(|_| NOT_KEPT)?;
        result.await.map_err(|_| NOT_KEPT)?
    }

    /// The bad rows of an import as CSV, without a header: line, user, column, reason.
    pub fn bad_rows(&self, id: &str) -> Vec<u8> {
        let jobs = self.jobs.lock();
        let job = jobs.iter().find(|job| job.report.id == id);
        job.map(|job| job.bad_rows.clone()).unwrap_or_default()
    }

    /// Asks an import to stop. It counts as running until its last batch is written.
    pub fn stop(&self, id: &str) {
        if let Some(job) = self.jobs.lock().iter().find(|job| job.report.id == id) {
            job.stop.cancel();
        }
    }

    /// A part of the file with the passwords that an ended import has generated for this session.
    pub fn take_passwords(&self, id: &str, session: &str, offset: u64) -> Result<Vec<u8>, String> {
        let mut jobs = self.jobs.lock();
        let job = jobs.iter_mut().find(|job| job.report.id == id && job.has_ended());
        let part = job.and_then(|job| job.passwords.take(session, offset));
        part.ok_or_else(|| "it does not have these passwords any more".to_owned())
    }

    /// `session` has uploaded the file.
    pub(super) fn add(&self, report: ImportReport, session: &str, stop: CancellationToken) {
        let mut jobs = self.jobs.lock();
        let is_settled = |job: &ImportJob| job.has_ended() && job.passwords.waiting_session().is_none();
        let oldest = jobs.iter().position(is_settled);
        if BoundedTable::ImportJobs.overflows(jobs.len() + 1, MAX_JOBS)
            && let Some(oldest) = oldest.or_else(|| jobs.iter().position(ImportJob::has_ended))
            && let Some(forgotten) = jobs.remove(oldest)
        {
            self.waiting.lock().remove(&forgotten.report.id);
        }
        jobs.push_back(ImportJob {
            report,
            bad_rows: Vec::new(),
            stop,
            passwords: GeneratedPasswords::new(session),
        });
    }

    /// Adds progress. Returns whether the import is still running.
    pub(super) fn update(&self, id: &str, message: Result<ImportUsersProgress, AdminError>) -> bool {
        let mut jobs = self.jobs.lock();
        let Some(job) = jobs.iter_mut().find(|job| job.report.id == id) else {
            return false;
        };
        let is_running = job.report.state() == ImportState::Running;
        match message {
            Ok(progress) => {
                if progress.done && is_running {
                    job.report.set_state(ImportState::Done);
                }
                job.add(progress);
            }
            Err(error) if is_running && error == AdminError::import_stopped() => {
                job.report.set_state(ImportState::Stopped);
            }
            Err(error) if is_running => {
                job.report.set_state(ImportState::Failed);
                job.report.error = in_words(&error);
                job.report.needs_algorithm = error == AdminError::algorithm_needed();
            }
            Err(_) => {}
        }
        job.report.state() == ImportState::Running
    }
}

/// Describes an error without the names of the API's fields.
pub(super) fn in_words(error: &AdminError) -> String {
    let AdminError::Invalid(violations) = error else {
        return error.to_string();
    };
    let sentences = violations.iter().map(|violation| match violation.field.as_str() {
        "data" => format!("file {}", violation.why),
        "columns" => format!("choice of columns {}", violation.why),
        field => format!("{field} {}", violation.why),
    });
    format!("the {}", sentences.collect::<Vec<_>>().join(". The "))
}

impl ImportJob {
    fn has_ended(&self) -> bool {
        self.report.state() != ImportState::Running
    }

    fn current_report(&mut self) -> ImportReport {
        if self.has_ended() {
            self.passwords.expire();
        }
        ImportReport {
            passwords_for: self.passwords.waiting_session().unwrap_or_default().to_owned(),
            ..self.report.clone()
        }
    }

    fn add(&mut self, progress: ImportUsersProgress) {
        let report = &mut self.report;
        report.generated += progress.generated.len() as u64;
        self.passwords.add(&progress.generated);
        if self.passwords.is_full() && !progress.done && !self.stop.is_cancelled() {
            self.stop.cancel();
            let why = "the import has stopped itself, because a node keeps no more passwords for one download. \
                Download them, and import the file again";
            report.warnings.push(why.to_owned());
        }
        report.created = progress.created;
        report.replaced = progress.replaced;
        report.unchanged = progress.unchanged;
        report.skipped = progress.skipped;
        report.failed = progress.failed;
        report.duplicates = progress.duplicates;
        report.withheld = progress.withheld;
        report.losses = progress.losses;
        report.preview = progress.preview;
        report.warnings.extend(progress.warnings);
        if self.bad_rows.len() < MAX_BAD_ROW_BYTES {
            let mut rows = csv::Writer::from_writer(&mut self.bad_rows);
            for row in progress.bad_rows {
                // Writing to memory does not fail.
                let _ = rows.write_record([row.line.to_string(), row.user_id, row.column, row.reason]);
            }
        }
    }
}

fn new_id() -> String {
    uuid::Uuid::new_v4().simple().to_string()
}

impl NodeImport {
    pub fn owner(&self) -> UserOwner {
        UserOwner::from_stored(&self.report.chain, &self.report.authenticator)
    }

    /// What the operator has chosen for the import. A node of release 0.1.0 does not report that.
    pub fn choices(&self) -> ImportOptions {
        ImportOptions {
            twins: Twins::included_if(self.report.with_twins),
            ..self.report.choices.clone().unwrap_or_default().into()
        }
    }
}

impl ImportService {
    /// Starts an import in the background. Its id finds it on every node.
    pub fn import_in_background<'a>(
        &'a self,
        call: &'a Call<op::ImportUsers>,
        permit: ImportPermit,
        mut options: ImportOptions,
        upload: Upload,
    ) -> BoxFuture<'a, Result<String, AdminError>> {
        Box::pin(async move {
            options.owner.clone_from(&call.target);
            options.scope.clone_from(&call.scope);
            options.twins = call.twins;
            let report = ImportReport {
                chain: options.owner.chain().to_owned(),
                authenticator: options.owner.stored_id().to_owned(),
                file_name: upload.name,
                expected_rows: upload.rows,
                ..ImportReport::default()
            };
            let mut task = UploadTask {
                service: self.clone(),
                author: call.options.clone(),
                session: upload.session,
                options,
                report,
            };
            let copy = upload.file.try_clone();
            let copy = copy.map_err(|error| AdminError::Internal(format!("cannot open the uploaded file: {error}")))?;
            let id = new_id();
            let messages = task.start(permit, id.clone(), Box::new(copy)).await?;
            tokio::spawn(task.run(messages, JobFile::Uploaded(upload.file)));
            Ok(id)
        })
    }

    /// Imports or checks the kept file of an import again, on the node that has it. Returns the id of the new import.
    pub async fn repeat_import(
        &self,
        call: &Call<op::ImportUsers>,
        import: &NodeImport,
        session: &str,
        options: &ImportOptions,
    ) -> Result<String, AdminError> {
        call.require_within(&import.owner())?;
        if options.merges && import.report.losses.is_none() {
            let why = "the node that has the file is too old to merge users: upgrade it, and choose the file again";
            return Err(AdminError::Precondition(why.to_owned()));
        }
        if call.twins == Twins::Included {
            self.context
                .require_feature(Feature::Twins, "an import that changes twins needs")
                .await?;
        }
        let id = new_id();
        let repetition = Box::new(ImportRepetition {
            id: import.report.id.clone(),
            new_id: id.clone(),
            session: session.to_owned(),
            choices: Some(options.choices()),
            with_twins: call.twins == Twins::Included,
        });
        let request = request::RepeatImport { repetition };
        let mut results = self.context.ask_nodes(Some(import.node), request, REPEAT_TIMEOUT).await;
        let Some(answer) = results.pop() else {
            return Err(AdminError::Precondition(NOT_KEPT.to_owned()));
        };
        answer.result.map_err(AdminError::Precondition)?;
        Ok(id)
    }

    /// Finds an import on any node, in the reports that this node has in memory.
    pub(crate) fn find_import(&self, id: &str) -> Option<NodeImport> {
        self.context.cluster.nodes().into_iter().find_map(|status| {
            let report = status.report?.imports.into_iter().find(|import| import.id == id)?;
            Some(NodeImport {
                node: status.id,
                answered: status.answered,
                report,
            })
        })
    }

    /// The imports on all nodes whose generated passwords wait for this session.
    pub(crate) fn imports_with_passwords(&self, session: &str) -> Vec<NodeImport> {
        let reports = self
            .context
            .cluster
            .nodes()
            .into_iter()
            .filter_map(|status| status.report);
        let imports = reports.flat_map(|report| report.imports);
        let waiting = imports.filter(|import| import.passwords_for == session);
        waiting.filter_map(|import| self.find_import(&import.id)).collect()
    }

    /// The bad rows of an import as CSV, without a header: line, user, column, reason.
    pub(crate) async fn import_bad_rows(&self, import: &NodeImport) -> Result<Vec<u8>, AdminError> {
        let id = import.report.id.clone();
        self.bulk
            .ask_node_of_job(import.node, request::ImportBadRows { id })
            .await
    }

    /// Asks an import to stop. Its report shows when it has.
    pub async fn stop_import(&self, call: &Call<op::ImportUsers>, import: &NodeImport) -> Result<(), AdminError> {
        call.require_within(&import.owner())?;
        let id = import.report.id.clone();
        self.bulk.ask_node_of_job(import.node, request::StopImport { id }).await
    }
}

#[cfg(test)]
mod tests {
    use portcullis_client::pb::v1::BadRow;

    use super::{AdminError, ImportJobs, ImportReport, ImportState, ImportUsersProgress, MAX_BAD_ROW_BYTES, MAX_JOBS};

    fn jobs(ids: std::ops::Range<usize>) -> ImportJobs {
        let jobs = ImportJobs::default();
        for id in ids {
            let report = ImportReport {
                id: id.to_string(),
                ..ImportReport::default()
            };
            jobs.add(report, "", Default::default());
            if id > 0 {
                jobs.update(&id.to_string(), Err(AdminError::import_stopped()));
            }
        }
        jobs
    }

    fn states(jobs: &ImportJobs) -> Vec<(String, ImportState)> {
        jobs.reports()
            .into_iter()
            .map(|report| (report.id.clone(), report.state()))
            .collect()
    }

    #[test]
    fn a_report_says_whether_the_import_has_failed_for_want_of_an_algorithm() {
        for (error, expected) in [
            (AdminError::algorithm_needed(), true),
            (AdminError::invalid("algorithm", "needs too much memory"), false),
        ] {
            let jobs = jobs(0..1);
            jobs.update("0", Err(error));
            assert_eq!(jobs.reports()[0].needs_algorithm, expected);
        }
    }

    #[test]
    fn a_node_forgets_its_oldest_ended_import_but_no_running_one() {
        let states = states(&jobs(0..MAX_JOBS + 3));
        assert_eq!(states.len(), MAX_JOBS);
        assert_eq!(states[0], ("0".into(), ImportState::Running));
        assert_eq!(states[1], ("4".into(), ImportState::Stopped));
    }

    #[test]
    fn an_import_runs_until_it_is_done_fails_or_is_stopped() {
        let jobs = jobs(0..1);
        assert!(jobs.update("0", Ok(ImportUsersProgress::default())));
        let progress = ImportUsersProgress {
            done: true,
            failed: 7,
            ..ImportUsersProgress::default()
        };
        assert!(!jobs.update("0", Ok(progress.clone())));
        assert!(!jobs.update("0", Err(AdminError::Internal("late".into()))));
        assert_eq!(
            (jobs.reports()[0].state(), jobs.reports()[0].failed),
            (ImportState::Done, 7)
        );
        let jobs = self::jobs(1..2);
        assert!(!jobs.update("1", Ok(progress)));
        assert_eq!(
            (jobs.reports()[0].state(), jobs.reports()[0].failed),
            (ImportState::Stopped, 7)
        );
        assert!(!jobs.update("unknown", Ok(ImportUsersProgress::default())));
    }

    #[test]
    fn the_bad_rows_of_an_import_are_limited() {
        let jobs = jobs(0..1);
        let row = BadRow {
            line: 3,
            user_id: "a,b".into(),
            reason: "x".repeat(1000),
            ..BadRow::default()
        };
        for _ in 0..5 {
            let progress = ImportUsersProgress {
                bad_rows: vec![row.clone(); 1000],
                ..ImportUsersProgress::default()
            };
            jobs.update("0", Ok(progress));
        }
        let rows = jobs.bad_rows("0");
        assert!(rows.starts_with(b"3,\"a,b\",,x") && rows.len() < MAX_BAD_ROW_BYTES * 2);
    }
}
