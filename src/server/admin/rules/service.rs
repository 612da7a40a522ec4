//! The fields of [`RuleService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use crate::admin::context::shared::AdminContext;
use crate::admin::directory::service::DirectoryService;
use crate::admin::safeguards::service::SafeguardService;

/// Changes the rules of chains, groups, names and namespaces.
pub struct RuleService {
    pub(super) context: Arc<AdminContext>,
    pub(super) directory: Arc<DirectoryService>,
    pub(super) safeguards: Arc<SafeguardService>,
}

impl RuleService {
    pub(in crate::admin) fn new(
        context: &Arc<AdminContext>,
        directory: &Arc<DirectoryService>,
        safeguards: &Arc<SafeguardService>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            directory: Arc::clone(directory),
            safeguards: Arc::clone(safeguards),
        }
    }
}
