//! The fields of [`UserService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use crate::admin::context::shared::AdminContext;
use crate::admin::directory::service::DirectoryService;
use crate::admin::rules::service::RuleService;
use crate::admin::safeguards::service::SafeguardService;

/// Creates, changes and deletes built-in users.
pub struct UserService {
    pub(super) context: Arc<AdminContext>,
    pub(super) directory: Arc<DirectoryService>,
    pub(super) rules: Arc<RuleService>,
    pub(super) safeguards: Arc<SafeguardService>,
}

impl UserService {
    pub(in crate::admin) fn new(
        context: &Arc<AdminContext>,
        directory: &Arc<DirectoryService>,
        rules: &Arc<RuleService>,
        safeguards: &Arc<SafeguardService>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            directory: Arc::clone(directory),
            rules: Arc::clone(rules),
            safeguards: Arc::clone(safeguards),
        }
    }
}
