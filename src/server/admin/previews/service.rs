//! The fields of [`PreviewService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use crate::admin::chains::service::ChainService;
use crate::admin::directory::service::DirectoryService;
use crate::admin::safeguards::service::SafeguardService;
use crate::admin::versions::service::VersionService;

/// Finds the consequences of changes that are not made yet.
pub struct PreviewService {
    pub(super) chains: Arc<ChainService>,
    pub(super) directory: Arc<DirectoryService>,
    pub(super) safeguards: Arc<SafeguardService>,
    pub(super) versions: Arc<VersionService>,
}

impl PreviewService {
    pub(in crate::admin) fn new(
        chains: &Arc<ChainService>,
        directory: &Arc<DirectoryService>,
        safeguards: &Arc<SafeguardService>,
        versions: &Arc<VersionService>,
    ) -> Self {
        Self {
            chains: Arc::clone(chains),
            directory: Arc::clone(directory),
            safeguards: Arc::clone(safeguards),
            versions: Arc::clone(versions),
        }
    }
}
