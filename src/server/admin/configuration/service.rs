//! The fields of [`ConfigurationService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use crate::admin::authenticators::service::AuthenticatorService;
use crate::admin::centre::service::CentreService;
use crate::admin::chains::service::ChainService;
use crate::admin::context::shared::AdminContext;
use crate::admin::history::service::HistoryService;
use crate::admin::nodes::service::NodeService;
use crate::admin::rules::service::RuleService;
use crate::admin::safeguards::service::SafeguardService;
use crate::admin::sign_in::service::SignInService;

/// Applies and dumps the declared configuration.
pub struct ConfigurationService {
    pub(super) context: Arc<AdminContext>,
    pub(super) authenticators: Arc<AuthenticatorService>,
    pub(super) centre: Arc<CentreService>,
    pub(super) chains: Arc<ChainService>,
    pub(super) history: Arc<HistoryService>,
    pub(super) nodes: Arc<NodeService>,
    pub(super) rules: Arc<RuleService>,
    pub(super) safeguards: Arc<SafeguardService>,
    pub(super) sign_in: Arc<SignInService>,
}

impl ConfigurationService {
    #[expect(clippy::too_many_arguments, reason = "each has a type of its own")]
    pub(in crate::admin) fn new(
        context: &Arc<AdminContext>,
        authenticators: &Arc<AuthenticatorService>,
        centre: &Arc<CentreService>,
        chains: &Arc<ChainService>,
        history: &Arc<HistoryService>,
        nodes: &Arc<NodeService>,
        rules: &Arc<RuleService>,
        safeguards: &Arc<SafeguardService>,
        sign_in: &Arc<SignInService>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            authenticators: Arc::clone(authenticators),
            centre: Arc::clone(centre),
            chains: Arc::clone(chains),
            history: Arc::clone(history),
            nodes: Arc::clone(nodes),
            rules: Arc::clone(rules),
            safeguards: Arc::clone(safeguards),
            sign_in: Arc::clone(sign_in),
        }
    }
}
