//! The fields of [`SignInService`]. Its methods are in the other files of this folder.

use std::collections::HashSet;
use std::sync::Arc;

use parking_lot::Mutex;
use portcullis_store::SecretHash;

use super::single_sign_on::ProviderLimits;
use crate::admin::context::shared::AdminContext;
use crate::admin::history::service::HistoryService;
use crate::admin::operators::service::OperatorService;

/// Signs people in to the dashboard, and keeps their sessions.
#[derive(Clone)]
pub struct SignInService {
    pub(super) context: Arc<AdminContext>,
    pub(super) history: Arc<HistoryService>,
    pub(super) operators: Arc<OperatorService>,
    /// Sessions that are being renewed.
    pub(super) renewals: Arc<Mutex<HashSet<SecretHash>>>,
    pub(super) provider_limits: Arc<ProviderLimits>,
}

impl SignInService {
    pub(in crate::admin) fn new(
        context: &Arc<AdminContext>,
        history: &Arc<HistoryService>,
        operators: &Arc<OperatorService>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            history: Arc::clone(history),
            operators: Arc::clone(operators),
            renewals: Arc::default(),
            provider_limits: Arc::default(),
        }
    }
}
