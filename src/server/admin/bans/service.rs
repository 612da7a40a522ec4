//! The fields of [`BanService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use crate::admin::context::shared::AdminContext;
use crate::admin::safeguards::service::SafeguardService;

/// Adds, lists and removes bans.
pub struct BanService {
    pub(super) context: Arc<AdminContext>,
    pub(super) safeguards: Arc<SafeguardService>,
}

impl BanService {
    pub(in crate::admin) fn new(context: &Arc<AdminContext>, safeguards: &Arc<SafeguardService>) -> Self {
        Self {
            context: Arc::clone(context),
            safeguards: Arc::clone(safeguards),
        }
    }
}
