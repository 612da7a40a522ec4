//! The services that replication uses at a centre and at a site.

use std::sync::Arc;

use crate::admin::{AdminContext, AdminServices, CentreService, DiagnosisService, OwnCopyService};

/// Answers the calls of the sites of this centre.
pub struct FeedService {
    pub(super) context: Arc<AdminContext>,
    pub(super) centre: Arc<CentreService>,
}

impl FeedService {
    pub fn new(admin: &AdminServices) -> Self {
        Self {
            context: Arc::clone(&admin.context),
            centre: Arc::clone(&admin.centre),
        }
    }
}

/// Keeps the copy of this site equal to its scope at the centre.
#[derive(Clone)]
pub struct FollowerService {
    pub(super) context: Arc<AdminContext>,
    pub(super) diagnosis: Arc<DiagnosisService>,
    pub(super) own_copy: Arc<OwnCopyService>,
}

impl FollowerService {
    pub fn new(admin: &AdminServices) -> Self {
        Self {
            context: Arc::clone(&admin.context),
            diagnosis: Arc::clone(&admin.diagnosis),
            own_copy: Arc::clone(&admin.own_copy),
        }
    }
}
