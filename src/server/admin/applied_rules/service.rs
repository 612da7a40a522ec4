//! The fields of [`AppliedRuleService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use crate::admin::chains::service::ChainService;
use crate::admin::context::shared::AdminContext;

/// Shows which rules apply to a client, and checks a topic against them.
pub struct AppliedRuleService {
    pub(super) context: Arc<AdminContext>,
    pub(super) chains: Arc<ChainService>,
}

impl AppliedRuleService {
    pub(in crate::admin) fn new(context: &Arc<AdminContext>, chains: &Arc<ChainService>) -> Self {
        Self {
            context: Arc::clone(context),
            chains: Arc::clone(chains),
        }
    }
}
