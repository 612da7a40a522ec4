//! Changes of many users that were started in the dashboard. Each runs on one node, and every node shows it from the node reports.
//!
//! A job that is stopped or has failed keeps its remaining users for a while, so that its author can let it continue.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_client::pb::peer::v1::BulkReport;
use portcullis_client::pb::peer::v1::bulk_report::Kind;
use portcullis_client::pb::v1::BatchUsersResponse;
use portcullis_client::pb::v1::batch_update_users_request::Edit;
use portcullis_cluster::{ImportState, request};
use portcullis_hash::PasswordSeed;
use portcullis_model::auth::{BoundedTable, Secret, UserOwner};
use tokio::sync::watch;
use tokio::time::timeout;

use super::rotation::BatchRotation;
use super::service::BulkService;
use crate::admin::access::{Call, op};
use crate::admin::directory::limits::BATCH_USERS;
use crate::admin::error::{AdminError, UnavailableReason};
use crate::admin::users::batch::BatchCall;

/// Jobs that may run at once on a node. Tenants share one place less, so that they cannot keep other operators waiting.
const MAX_RUNNING_CHANGES: usize = 3;
/// Jobs that a node remembers, running ones included.
const MAX_JOBS: usize = 16;
const CONTINUES_FOR: Duration = Duration::from_secs(60 * 60);

#[derive(Clone, Debug)]
pub enum BulkAction {
    Edit(Edit),
    /// The operator has saved the passwords that follow from the seed.
    Rotate(BatchRotation, PasswordSeed),
    Delete,
}

impl BulkAction {
    const fn kind(&self) -> Kind {
        match self {
            Self::Edit(Edit::Disabled(true)) => Kind::Disabling,
            Self::Edit(_) => Kind::Unspecified,
            Self::Rotate(rotation, _) if rotation.overlap.is_zero() => Kind::Replacement,
            Self::Rotate(..) => Kind::Rotation,
            Self::Delete => Kind::Deletion,
        }
    }
}

/// What an operator has confirmed.
pub struct BulkChange {
    pub title: String,
    /// The group by which the users were chosen, if any.
    pub group: String,
    pub names: Vec<String>,
    pub action: BulkAction,
}

/// A change and the node that runs it.
#[derive(Clone, Debug)]
pub struct NodeBulkChange {
    pub node: u64,
    /// Whether the node has reported within the last seconds.
    pub answered: bool,
    pub report: BulkReport,
}

struct BulkJob {
    report: BulkReport,
    is_of_tenant: bool,
    /// The job's task ends when this is dropped.
    may_run: watch::Sender<bool>,
}

impl BulkJob {
    fn is_running(&self) -> bool {
        self.report.state() == ImportState::Running
    }
}

/// The jobs of this node, the oldest first.
#[derive(Default)]
pub struct BulkJobs(Mutex<VecDeque<BulkJob>>);

fn check_place(jobs: &VecDeque<BulkJob>, is_of_tenant: bool) -> Result<(), String> {
    let running = jobs.iter().filter(|job| job.is_running()).count();
    if running + usize::from(is_of_tenant) >= MAX_RUNNING_CHANGES {
        return Err("other changes of many users are running on this node".to_owned());
    }
    Ok(())
}

impl BulkJobs {
    pub fn reports(&self) -> Vec<BulkReport> {
        self.0.lock().iter().map(|job| job.report.clone()).collect()
    }

    /// The job counts as running until its batch is written.
    pub fn stop(&self, id: &str) {
        if let Some(job) = self.0.lock().iter().find(|job| job.report.id == id) {
            job.may_run.send_replace(false);
        }
    }

    pub fn resume(&self, id: &str) -> Result<(), String> {
        let mut jobs = self.0.lock();
        let is_waiting = |job: &BulkJob| job.report.id == id && job.report.can_continue;
        let gone = "this change is not waiting any more";
        let is_of_tenant = jobs.iter().find(|job| is_waiting(job)).ok_or(gone)?.is_of_tenant;
        check_place(&jobs, is_of_tenant)?;
        let job = jobs.iter_mut().find(|job| is_waiting(job)).ok_or(gone)?;
        job.report.set_state(ImportState::Running);
        job.report.can_continue = false;
        job.report.error.clear();
        job.may_run.send_replace(true);
        Ok(())
    }

    fn add(&self, report: BulkReport, is_of_tenant: bool) -> Result<watch::Receiver<bool>, String> {
        let mut jobs = self.0.lock();
        check_place(&jobs, is_of_tenant)?;
        if BoundedTable::BulkJobs.overflows(jobs.len() + 1, MAX_JOBS) {
            let ended = jobs
                .iter()
                .position(|job| !job.is_running() && !job.report.can_continue);
            if let Some(oldest) = ended.or_else(|| jobs.iter().position(|job| !job.is_running())) {
                jobs.remove(oldest);
            }
        }
        let (may_run, orders) = watch::channel(true);
        jobs.push_back(BulkJob {
            report,
            is_of_tenant,
            may_run,
        });
        Ok(orders)
    }

    fn update(&self, id: &str, change: impl FnOnce(&mut BulkJob)) {
        if let Some(job) = self.0.lock().iter_mut().find(|job| job.report.id == id) {
            change(job);
        }
    }
}

struct BulkTask {
    service: BulkService,
    id: String,
    call: BatchCall,
    action: BulkAction,
    may_run: watch::Receiver<bool>,
}

impl BulkTask {
    async fn run(mut self, names: Vec<String>) {
        for batch in names.chunks(BATCH_USERS) {
            loop {
                let mut error = None;
                if *self.may_run.borrow() {
                    match self.service.run_batch(&self.call, batch, &self.action).await {
                        Ok(counts) => {
                            self.update(|job| job.report.counts.get_or_insert_default().add(counts));
                            break;
                        }
                        Err(failure) => error = Some(failure),
                    }
                }
                if !self.wait_for_author(error).await {
                    return;
                }
            }
        }
        self.update(|job| job.report.set_state(ImportState::Done));
        self.service.context.cluster.publish_report().await;
    }

    fn update(&self, change: impl FnOnce(&mut BulkJob)) {
        self.service.bulk_changes.update(&self.id, change);
    }

    /// Returns whether the job continues.
    async fn wait_for_author(&mut self, error: Option<AdminError>) -> bool {
        self.update(|job| {
            job.may_run.send_replace(false);
            job.report.can_continue = true;
            job.report.set_state(ImportState::Stopped);
            if let Some(error) = error {
                job.report.set_state(ImportState::Failed);
                job.report.error = error.to_string();
            }
        });
        self.service.context.cluster.publish_report().await;
        let order = async { self.may_run.wait_for(|may_run| *may_run).await.is_ok() };
        let _ = timeout(CONTINUES_FOR, order).await;
        // The lock decides between the end of the wait and an order to continue.
        let mut continues = false;
        self.update(|job| {
            continues = job.is_running();
            job.report.can_continue = false;
        });
        continues
    }
}

impl BulkService {
    async fn run_batch(
        &self,
        job: &BatchCall,
        names: &[String],
        action: &BulkAction,
    ) -> Result<BatchUsersResponse, AdminError> {
        let mut call = job.clone();
        call.options.request_id = uuid::Uuid::new_v4().to_string();
        let owner = &call.owner;
        match action {
            BulkAction::Edit(edit) => self.edit_batch(&call, names.to_vec(), edit).await,
            BulkAction::Rotate(rotation, seed) => {
                let password =
                    |name: &String| Secret::new(seed.password_of(owner.namespace(), name, rotation.length).as_str());
                let passwords = names.iter().map(|name| (name.clone(), password(name))).collect();
                self.rotate_batch(&call, passwords, *rotation).await
            }
            BulkAction::Delete if names.is_empty() => Ok(BatchUsersResponse::default()),
            BulkAction::Delete => {
                let mut deleted = self
                    .users
                    .delete_users_of(&call.options, owner.clone(), names.to_vec(), call.twins)
                    .await?;
                self.safeguards
                    .review_deletion(&call.scope, owner, names.to_vec(), &mut deleted);
                Ok(BatchUsersResponse {
                    namesakes: self.count_namesakes(owner, names.iter()),
                    ..deleted.into()
                })
            }
        }
    }

    /// Fails if the action would fail for every user, and returns the warnings that hold for every user. It changes nothing.
    pub async fn check_bulk_action(
        &self,
        call: &Call<op::UpdateUser>,
        action: &BulkAction,
    ) -> Result<Vec<String>, AdminError> {
        match action {
            BulkAction::Edit(_) => {}
            BulkAction::Rotate(..) => self.context.require_also(call, op::RotateUser)?,
            BulkAction::Delete => self.context.require_also(call, op::DeleteUsers)?,
        }
        let checked = self.run_batch(&BatchCall::of(call), &[], action).await?;
        Ok(checked.warnings)
    }

    /// Starts a change in the background. Its id finds it on every node.
    pub async fn start_bulk_change(
        &self,
        call: &Call<op::UpdateUser>,
        change: BulkChange,
    ) -> Result<String, AdminError> {
        self.check_bulk_action(call, &change.action).await?;
        let id = uuid::Uuid::new_v4().simple().to_string();
        let report = BulkReport {
            id: id.clone(),
            chain: call.target.chain().to_owned(),
            authenticator: call.target.stored_id().to_owned(),
            title: change.title,
            kind: change.action.kind().into(),
            author: call.options.by.name().to_owned(),
            users: change.names.len() as u64,
            group: change.group,
            ..BulkReport::default()
        };
        let may_run = self.bulk_changes.add(report, call.scope.namespace.is_some());
        let task = BulkTask {
            service: self.clone(),
            id: id.clone(),
            call: BatchCall::of(call),
            action: change.action,
            may_run: may_run.map_err(|why| AdminError::unavailable(UnavailableReason::Overloaded, why))?,
        };
        tokio::spawn(task.run(change.names));
        // The next request can go to another node.
        self.context.cluster.publish_report().await;
        Ok(id)
    }

    /// Finds a change on any node, in the reports that this node has in memory.
    pub(crate) fn find_bulk_change(&self, id: &str) -> Option<NodeBulkChange> {
        self.context.cluster.nodes().into_iter().find_map(|status| {
            let report = status.report?.bulk_changes.into_iter().find(|report| report.id == id)?;
            Some(NodeBulkChange {
                node: status.id,
                answered: status.answered,
                report,
            })
        })
    }

    pub async fn stop_bulk_change(
        &self,
        call: &Call<op::UpdateUser>,
        change: &NodeBulkChange,
    ) -> Result<(), AdminError> {
        call.require_within(&change.owner())?;
        let id = change.report.id.clone();
        self.ask_node_of_job(change.node, request::StopBulkChange { id }).await
    }

    pub async fn continue_bulk_change(
        &self,
        call: &Call<op::UpdateUser>,
        change: &NodeBulkChange,
    ) -> Result<(), AdminError> {
        call.require_within(&change.owner())?;
        if call.options.by.name() != change.report.author {
            let why = "only the account that has started this change can let it continue";
            return Err(AdminError::Forbidden(why.to_owned()));
        }
        let id = change.report.id.clone();
        self.ask_node_of_job(change.node, request::ContinueBulkChange { id })
            .await
    }
}

impl NodeBulkChange {
    pub fn owner(&self) -> UserOwner {
        UserOwner::from_stored(&self.report.chain, &self.report.authenticator)
    }
}

#[cfg(test)]
mod tests {
    use super::{BulkJobs, BulkReport, ImportState, MAX_JOBS};

    fn report(id: usize) -> BulkReport {
        BulkReport {
            id: id.to_string(),
            ..BulkReport::default()
        }
    }

    #[test]
    fn tenants_leave_a_place_for_other_operators() {
        let jobs = BulkJobs::default();
        let added = [true, true, true, false, false].map(|is_of_tenant| jobs.add(report(0), is_of_tenant).is_ok());
        assert_eq!(added, [true, true, false, true, false]);
    }

    #[test]
    fn a_node_forgets_an_ended_change_before_one_that_can_continue() {
        let jobs = BulkJobs::default();
        for id in 0..=MAX_JOBS {
            jobs.add(report(id), false).unwrap();
            jobs.update(&id.to_string(), |job| {
                job.report.set_state(ImportState::Stopped);
                job.report.can_continue = id == 0;
            });
        }
        let ids: Vec<_> = jobs.reports().into_iter().map(|report| report.id).collect();
        assert_eq!((ids.len(), ids[0].as_str(), ids[1].as_str()), (MAX_JOBS, "0", "2"));
        assert!(jobs.resume("2").is_err() && jobs.resume("0").is_ok() && jobs.resume("0").is_err());
    }
}
