//! The fields of [`VersionService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use crate::admin::authenticators::service::AuthenticatorService;
use crate::admin::chains::service::ChainService;
use crate::admin::context::shared::AdminContext;
use crate::admin::history::service::HistoryService;
use crate::admin::safeguards::service::SafeguardService;
use crate::admin::sign_in::service::SignInService;

/// Lists and restores earlier versions.
pub struct VersionService {
    pub(super) context: Arc<AdminContext>,
    pub(super) authenticators: Arc<AuthenticatorService>,
    pub(super) chains: Arc<ChainService>,
    pub(super) history: Arc<HistoryService>,
    pub(super) safeguards: Arc<SafeguardService>,
    pub(super) sign_in: Arc<SignInService>,
}

impl VersionService {
    pub(in crate::admin) fn new(
        context: &Arc<AdminContext>,
        authenticators: &Arc<AuthenticatorService>,
        chains: &Arc<ChainService>,
        history: &Arc<HistoryService>,
        safeguards: &Arc<SafeguardService>,
        sign_in: &Arc<SignInService>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            authenticators: Arc::clone(authenticators),
            chains: Arc::clone(chains),
            history: Arc::clone(history),
            safeguards: Arc::clone(safeguards),
            sign_in: Arc::clone(sign_in),
        }
    }
}
