//! The fields of [`ReceiptService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use crate::admin::centre::service::CentreService;
use crate::admin::context::shared::AdminContext;
use crate::admin::safeguards::service::SafeguardService;

/// Confirms that a change is in force on each node and site.
pub struct ReceiptService {
    pub(super) context: Arc<AdminContext>,
    pub(super) centre: Arc<CentreService>,
    pub(super) safeguards: Arc<SafeguardService>,
}

impl ReceiptService {
    pub(in crate::admin) fn new(
        context: &Arc<AdminContext>,
        centre: &Arc<CentreService>,
        safeguards: &Arc<SafeguardService>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            centre: Arc::clone(centre),
            safeguards: Arc::clone(safeguards),
        }
    }
}
