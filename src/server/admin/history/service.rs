//! The fields of [`HistoryService`]. Its methods are in the other files of this folder.

use portcullis_store::Store;

/// Reads the recorded changes and the versions of objects.
pub struct HistoryService {
    pub(super) store: Store,
}

impl HistoryService {
    pub(in crate::admin) const fn new(store: Store) -> Self {
        Self { store }
    }
}
