//! Knows from the recorded changes what was deleted while clients may still be connected.

use std::collections::HashMap;
use std::sync::{PoisonError, RwLock};

use crate::auth::AuthenticatorKey;
use crate::store::{ChangeRecord, Store};

/// Beyond this, the index is built again from the changes that the store still has.
const MAX_ENTRIES: usize = 100_000;

/// An index of the recorded changes. They are replicated, so all nodes agree, also after a restart.
#[derive(Default)]
pub(super) struct Removals(RwLock<RemovalIndex>);

#[derive(Default)]
pub(super) struct RemovalIndex {
    /// Of the newest change in the index.
    revision: u64,
    /// The revision of the last deletion.
    authenticators: HashMap<AuthenticatorKey, u64>,
}

impl Removals {
    /// Adds new changes first, so that a deletion counts as soon as it is applied.
    pub(super) fn read<T>(&self, store: &Store, read: impl FnOnce(&RemovalIndex) -> T) -> T {
        let newest = store.changes().next().map_or(0, |change| change.revision);
        let index = self.0.read().unwrap_or_else(PoisonError::into_inner);
        if index.revision >= newest {
            return read(&index);
        }
        drop(index);
        let mut index = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if index.authenticators.len() > MAX_ENTRIES {
            *index = RemovalIndex::default();
        }
        let known = index.revision;
        let changes: Vec<_> = store.changes().take_while(|change| change.revision > known).collect();
        changes.into_iter().rev().for_each(|change| index.add(change));
        read(&index)
    }
}

impl RemovalIndex {
    /// Whether an authenticator was deleted after this revision. Another one can have its id now.
    pub(super) fn was_deleted_after(&self, authenticator: &AuthenticatorKey, revision: u64) -> bool {
        self.authenticators
            .get(authenticator)
            .is_some_and(|deleted| *deleted > revision)
    }

    fn add(&mut self, change: ChangeRecord) {
        self.revision = change.revision;
        if change.summary.action == "deleted authenticator" {
            self.authenticators.insert(change.summary.owner, change.revision);
        }
    }
}
