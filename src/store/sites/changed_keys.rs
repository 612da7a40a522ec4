//! Collects the keys of changed records for the index of a centre. A cluster without sites collects nothing.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::copied::is_copied_table;
use crate::state::transaction::Changes;

/// After more changes, the index is built again.
const MAX_KEYS: usize = 500_000;

/// The keys that have changed since they were last taken. `None` if they were too many.
pub(super) struct ChangedKeys(Mutex<Option<BTreeSet<Vec<u8>>>>);

#[derive(Default)]
pub(crate) struct KeyWatchers(Mutex<Vec<Weak<ChangedKeys>>>);

impl ChangedKeys {
    pub(super) fn take(&self) -> Option<BTreeSet<Vec<u8>>> {
        self.0.lock().as_mut().map(std::mem::take)
    }

    fn add(&self, changes: &Changes) {
        let mut collected = self.0.lock();
        let Some(keys) = &mut *collected else { return };
        keys.extend(changes.keys().filter(|key| is_copied_table(key)).cloned());
        if keys.len() > MAX_KEYS {
            *collected = None;
        }
    }
}

impl KeyWatchers {
    /// Collects keys until the result is dropped.
    pub(super) fn watch(&self) -> Arc<ChangedKeys> {
        let keys = Arc::new(ChangedKeys(Mutex::new(Some(BTreeSet::new()))));
        let mut watchers = self.0.lock();
        watchers.retain(|watcher| watcher.strong_count() > 0);
        watchers.push(Arc::downgrade(&keys));
        keys
    }

    /// Must be called after readers can see the changes.
    pub(crate) fn add(&self, changes: &Changes) {
        for keys in self.0.lock().iter().filter_map(Weak::upgrade) {
            keys.add(changes);
        }
    }
}
