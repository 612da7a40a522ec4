//! The fields of [`NodeService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use super::first_admin::FirstAdmin;
use crate::admin::chains::service::ChainService;
use crate::admin::context::shared::AdminContext;
use crate::admin::history::service::HistoryService;
use crate::admin::operators::service::OperatorService;
use crate::admin::own_copy::service::OwnCopyService;
use crate::admin::sign_in::service::SignInService;

/// Manages the members, the settings and the root key of the cluster.
pub struct NodeService {
    pub(super) context: Arc<AdminContext>,
    pub(super) chains: Arc<ChainService>,
    pub(super) history: Arc<HistoryService>,
    pub(super) operators: Arc<OperatorService>,
    pub(super) own_copy: Arc<OwnCopyService>,
    pub(super) sign_in: Arc<SignInService>,
    pub(super) first_admin: Arc<FirstAdmin>,
}

impl NodeService {
    pub(in crate::admin) fn new(
        context: &Arc<AdminContext>,
        chains: &Arc<ChainService>,
        history: &Arc<HistoryService>,
        operators: &Arc<OperatorService>,
        own_copy: &Arc<OwnCopyService>,
        sign_in: &Arc<SignInService>,
        first_admin: Arc<FirstAdmin>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            chains: Arc::clone(chains),
            history: Arc::clone(history),
            operators: Arc::clone(operators),
            own_copy: Arc::clone(own_copy),
            sign_in: Arc::clone(sign_in),
            first_admin,
        }
    }
}
