//! The fields of [`DiagnosisService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use super::login_test::MAX_LOGIN_TESTS;
use crate::admin::applied_rules::service::AppliedRuleService;
use crate::admin::authenticators::service::AuthenticatorService;
use crate::admin::chains::service::ChainService;
use crate::admin::context::shared::AdminContext;
use crate::admin::directory::service::DirectoryService;
use crate::admin::nodes::service::NodeService;
use crate::admin::operators::service::OperatorService;
use crate::admin::own_copy::service::OwnCopyService;
use crate::admin::safeguards::service::SafeguardService;
use crate::admin::sign_in::rate_limit::RateLimit;
use crate::admin::sites::service::SiteService;

/// Finds what is wrong with the cluster, and tests logins.
pub struct DiagnosisService {
    pub(super) context: Arc<AdminContext>,
    pub(super) applied_rules: Arc<AppliedRuleService>,
    pub(super) authenticators: Arc<AuthenticatorService>,
    pub(super) chains: Arc<ChainService>,
    pub(super) directory: Arc<DirectoryService>,
    pub(super) nodes: Arc<NodeService>,
    pub(super) operators: Arc<OperatorService>,
    pub(super) own_copy: Arc<OwnCopyService>,
    pub(super) safeguards: Arc<SafeguardService>,
    pub(super) sites: Arc<SiteService>,
    pub(super) login_test_limit: Arc<RateLimit>,
}

impl DiagnosisService {
    #[expect(clippy::too_many_arguments, reason = "each has a type of its own")]
    pub(in crate::admin) fn new(
        context: &Arc<AdminContext>,
        applied_rules: &Arc<AppliedRuleService>,
        authenticators: &Arc<AuthenticatorService>,
        chains: &Arc<ChainService>,
        directory: &Arc<DirectoryService>,
        nodes: &Arc<NodeService>,
        operators: &Arc<OperatorService>,
        own_copy: &Arc<OwnCopyService>,
        safeguards: &Arc<SafeguardService>,
        sites: &Arc<SiteService>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            applied_rules: Arc::clone(applied_rules),
            authenticators: Arc::clone(authenticators),
            chains: Arc::clone(chains),
            directory: Arc::clone(directory),
            nodes: Arc::clone(nodes),
            operators: Arc::clone(operators),
            own_copy: Arc::clone(own_copy),
            safeguards: Arc::clone(safeguards),
            sites: Arc::clone(sites),
            login_test_limit: Arc::new(RateLimit::new(MAX_LOGIN_TESTS)),
        }
    }
}
