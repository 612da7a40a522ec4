//! The fields of [`SiteService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use crate::admin::centre::service::CentreService;
use crate::admin::context::shared::AdminContext;
use crate::admin::own_copy::service::OwnCopyService;

/// Creates, changes and shows the sites of a centre.
pub struct SiteService {
    pub(super) context: Arc<AdminContext>,
    pub(super) centre: Arc<CentreService>,
    pub(super) own_copy: Arc<OwnCopyService>,
}

impl SiteService {
    pub(in crate::admin) fn new(
        context: &Arc<AdminContext>,
        centre: &Arc<CentreService>,
        own_copy: &Arc<OwnCopyService>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            centre: Arc::clone(centre),
            own_copy: Arc::clone(own_copy),
        }
    }
}
