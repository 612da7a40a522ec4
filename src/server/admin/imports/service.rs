//! The fields of [`ImportService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use tokio::sync::Semaphore;

use super::export::MAX_EXPORTS;
use super::jobs::ImportJobs;
use crate::admin::bulk::service::BulkService;
use crate::admin::context::shared::AdminContext;
use crate::admin::directory::service::DirectoryService;
use crate::admin::rules::service::RuleService;
use crate::admin::safeguards::service::SafeguardService;

/// Imports and exports files of users.
#[derive(Clone)]
pub struct ImportService {
    pub(super) context: Arc<AdminContext>,
    pub(super) bulk: Arc<BulkService>,
    pub(super) directory: Arc<DirectoryService>,
    pub(super) rules: Arc<RuleService>,
    pub(super) safeguards: Arc<SafeguardService>,
    /// Imports that run on this node.
    pub(super) jobs: Arc<ImportJobs>,
    /// One permit for each export that may run at once.
    pub(super) exports: Arc<Semaphore>,
}

impl ImportService {
    pub(in crate::admin) fn new(
        context: &Arc<AdminContext>,
        bulk: &Arc<BulkService>,
        directory: &Arc<DirectoryService>,
        rules: &Arc<RuleService>,
        safeguards: &Arc<SafeguardService>,
        jobs: Arc<ImportJobs>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            bulk: Arc::clone(bulk),
            directory: Arc::clone(directory),
            rules: Arc::clone(rules),
            safeguards: Arc::clone(safeguards),
            jobs,
            exports: Arc::new(Semaphore::new(MAX_EXPORTS)),
        }
    }
}
