//! The fields of [`KeyHolderService`]. Its methods are in the other files of this folder.

use portcullis_store::Store;

/// Finds who has seen the secret of an API key.
pub struct KeyHolderService {
    pub(super) store: Store,
}

impl KeyHolderService {
    pub(in crate::admin) const fn new(store: Store) -> Self {
        Self { store }
    }
}
