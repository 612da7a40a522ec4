//! The fields of [`BulkService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use super::jobs::BulkJobs;
use crate::admin::context::shared::AdminContext;
use crate::admin::directory::service::DirectoryService;
use crate::admin::safeguards::service::SafeguardService;
use crate::admin::users::service::UserService;

/// Changes many users at once.
#[derive(Clone)]
pub struct BulkService {
    pub(super) context: Arc<AdminContext>,
    pub(super) directory: Arc<DirectoryService>,
    pub(super) safeguards: Arc<SafeguardService>,
    pub(super) users: Arc<UserService>,
    pub(super) bulk_changes: Arc<BulkJobs>,
}

impl BulkService {
    pub(in crate::admin) fn new(
        context: &Arc<AdminContext>,
        directory: &Arc<DirectoryService>,
        safeguards: &Arc<SafeguardService>,
        users: &Arc<UserService>,
        bulk_changes: Arc<BulkJobs>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            directory: Arc::clone(directory),
            safeguards: Arc::clone(safeguards),
            users: Arc::clone(users),
            bulk_changes,
        }
    }
}
