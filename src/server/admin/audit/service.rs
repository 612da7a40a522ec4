//! The fields of [`AuditService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use crate::admin::context::shared::AdminContext;
use crate::admin::history::service::HistoryService;

/// Reads and verifies the audit events of all nodes.
pub struct AuditService {
    pub(super) context: Arc<AdminContext>,
    pub(super) history: Arc<HistoryService>,
}

impl AuditService {
    pub(in crate::admin) fn new(context: &Arc<AdminContext>, history: &Arc<HistoryService>) -> Self {
        Self {
            context: Arc::clone(context),
            history: Arc::clone(history),
        }
    }
}
