//! The fields of [`OperatorService`]. Its methods are in the other files of this folder.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::RwLock;

use crate::admin::context::shared::AdminContext;
use crate::admin::directory::service::DirectoryService;
use crate::admin::key_holders::service::KeyHolderService;
use crate::admin::safeguards::service::SafeguardService;

/// Manages API keys and accounts, and finds the caller of a key.
pub struct OperatorService {
    pub(super) context: Arc<AdminContext>,
    pub(super) directory: Arc<DirectoryService>,
    pub(super) key_holders: Arc<KeyHolderService>,
    pub(super) safeguards: Arc<SafeguardService>,
    /// Ids of API keys that were used for the first time today.
    pub(super) used_keys: Arc<RwLock<BTreeSet<String>>>,
}

impl OperatorService {
    pub(in crate::admin) fn new(
        context: &Arc<AdminContext>,
        directory: &Arc<DirectoryService>,
        key_holders: &Arc<KeyHolderService>,
        safeguards: &Arc<SafeguardService>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            directory: Arc::clone(directory),
            key_holders: Arc::clone(key_holders),
            safeguards: Arc::clone(safeguards),
            used_keys: Arc::default(),
        }
    }
}
