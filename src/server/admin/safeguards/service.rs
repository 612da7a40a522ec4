//! The fields of [`SafeguardService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use crate::admin::applied_rules::service::AppliedRuleService;
use crate::admin::centre::service::CentreService;
use crate::admin::chains::service::ChainService;
use crate::admin::context::shared::AdminContext;
use crate::admin::denials::service::DenialService;
use crate::admin::directory::service::DirectoryService;

/// Finds what a change leaves open or breaks.
pub struct SafeguardService {
    pub(super) context: Arc<AdminContext>,
    pub(super) applied_rules: Arc<AppliedRuleService>,
    pub(super) centre: Arc<CentreService>,
    pub(super) chains: Arc<ChainService>,
    pub(super) denials: Arc<DenialService>,
    pub(super) directory: Arc<DirectoryService>,
}

impl SafeguardService {
    pub(in crate::admin) fn new(
        context: &Arc<AdminContext>,
        applied_rules: &Arc<AppliedRuleService>,
        centre: &Arc<CentreService>,
        chains: &Arc<ChainService>,
        denials: &Arc<DenialService>,
        directory: &Arc<DirectoryService>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            applied_rules: Arc::clone(applied_rules),
            centre: Arc::clone(centre),
            chains: Arc::clone(chains),
            denials: Arc::clone(denials),
            directory: Arc::clone(directory),
        }
    }
}
