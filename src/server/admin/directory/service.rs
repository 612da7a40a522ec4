//! The fields of [`DirectoryService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use arc_swap::ArcSwapOption;

use super::algorithms::CachedAlgorithm;
use crate::admin::chains::service::ChainService;
use crate::admin::context::shared::AdminContext;

/// Finds built-in users, their twins and their status.
pub struct DirectoryService {
    pub(super) context: Arc<AdminContext>,
    pub(super) chains: Arc<ChainService>,
    /// The database that was used last, with its algorithm. So a series of writes parses the settings once.
    pub(super) last_algorithm: Arc<ArcSwapOption<CachedAlgorithm>>,
}

impl DirectoryService {
    pub(in crate::admin) fn new(context: &Arc<AdminContext>, chains: &Arc<ChainService>) -> Self {
        Self {
            context: Arc::clone(context),
            chains: Arc::clone(chains),
            last_algorithm: Arc::default(),
        }
    }
}
