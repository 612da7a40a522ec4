//! The fields of [`AuthenticatorService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use crate::admin::chains::service::ChainService;
use crate::admin::context::shared::AdminContext;
use crate::admin::history::service::HistoryService;
use crate::admin::safeguards::service::SafeguardService;

/// Creates, changes, tests and deletes authenticators.
pub struct AuthenticatorService {
    pub(super) context: Arc<AdminContext>,
    pub(super) chains: Arc<ChainService>,
    pub(super) history: Arc<HistoryService>,
    pub(super) safeguards: Arc<SafeguardService>,
}

impl AuthenticatorService {
    pub(in crate::admin) fn new(
        context: &Arc<AdminContext>,
        chains: &Arc<ChainService>,
        history: &Arc<HistoryService>,
        safeguards: &Arc<SafeguardService>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            chains: Arc::clone(chains),
            history: Arc::clone(history),
            safeguards: Arc::clone(safeguards),
        }
    }
}
