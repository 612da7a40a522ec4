//! The fields of [`OwnCopyService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::admin::context::shared::AdminContext;

/// Begins, ends and describes the copy that this cluster has if it is a site.
pub struct OwnCopyService {
    pub(super) context: Arc<AdminContext>,
    /// Why this node, as the leader, cannot use the section `site` of its configuration.
    pub(super) site_settings_error: Arc<Mutex<Option<String>>>,
}

impl OwnCopyService {
    pub(in crate::admin) fn new(context: &Arc<AdminContext>) -> Self {
        Self {
            context: Arc::clone(context),
            site_settings_error: Arc::default(),
        }
    }
}
