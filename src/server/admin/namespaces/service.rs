//! The fields of [`NamespaceService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use crate::admin::centre::service::CentreService;
use crate::admin::context::shared::AdminContext;

/// Lists and deletes the namespaces of tenants.
pub struct NamespaceService {
    pub(super) context: Arc<AdminContext>,
    pub(super) centre: Arc<CentreService>,
}

impl NamespaceService {
    pub(in crate::admin) fn new(context: &Arc<AdminContext>, centre: &Arc<CentreService>) -> Self {
        Self {
            context: Arc::clone(context),
            centre: Arc::clone(centre),
        }
    }
}
