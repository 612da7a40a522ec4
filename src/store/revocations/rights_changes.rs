//! Keeps the revision of the last change of rights for each bucket of names. A broker fetches new topic lists only for those names.
//!
//! The record is only in memory, and is no part of the replicated state. It has a fixed size, because names share buckets.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::handle::Store;
use crate::state::key;
use crate::state::key::RightsHolder;

/// With more changed buckets than this, all clients count as changed.
const MAX_LISTED_BUCKETS: usize = 16_384;

/// The bucket of a user name, a user ID or a client ID. All nodes and releases must agree on it.
pub fn name_bucket(name: &[u8]) -> u16 {
    crc32fast::hash(name) as u16
}

/// The clients whose rights can have changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangedRights {
    All,
    /// The clients that have a name in one of these buckets.
    Buckets(Vec<u16>),
}

/// Holds the revisions of the last changes. A change is recorded before readers see it.
pub(crate) struct RightsChanges {
    of_all: AtomicU64,
    of_any_bucket: AtomicU64,
    by_bucket: Box<[AtomicU64]>,
}

impl Default for RightsChanges {
    fn default() -> Self {
        Self {
            of_all: AtomicU64::default(),
            of_any_bucket: AtomicU64::default(),
            by_bucket: (0..=u16::MAX).map(|_| AtomicU64::default()).collect(),
        }
    }
}

impl Clone for RightsChanges {
    fn clone(&self) -> Self {
        let copy = |revision: &AtomicU64| AtomicU64::new(revision.load(Ordering::Acquire));
        Self {
            of_all: copy(&self.of_all),
            of_any_bucket: copy(&self.of_any_bucket),
            by_bucket: self.by_bucket.iter().map(copy).collect(),
        }
    }
}

impl RightsChanges {
    pub(crate) fn record_all(&self, revision: u64) {
        self.of_all.store(revision, Ordering::Release);
    }

    /// Records that the record with this key was written or deleted.
    pub(crate) fn record(&self, key: &[u8], revision: u64) {
        match key::rights_holder(key) {
            RightsHolder::NoClient => {}
            RightsHolder::AnyClient => self.record_all(revision),
            RightsHolder::Name(name) => {
                if let Some(bucket) = self.by_bucket.get(usize::from(name_bucket(name))) {
                    bucket.store(revision, Ordering::Release);
                }
                self.of_any_bucket.store(revision, Ordering::Release);
            }
        }
    }
}

impl Store {
    /// Works like [`Self::rights_changed_after`] for one client, whose names are in these buckets.
    pub fn has_rights_change(&self, buckets: &[u16], after: u64) -> bool {
        let view = self.view();
        let changes = &view.rights_changes;
        let of_names = buckets
            .iter()
            .filter_map(|bucket| changes.by_bucket.get(usize::from(*bucket)));
        of_names
            .chain([&changes.of_all])
            .any(|changed_at| changed_at.load(Ordering::Acquire) > after)
    }

    /// The clients whose rights can have changed after a revision. The result can include changes that are being applied.
    pub fn rights_changed_after(&self, revision: u64) -> ChangedRights {
        let view = self.view();
        let changes = &view.rights_changes;
        let is_later = |changed_at: &AtomicU64| changed_at.load(Ordering::Acquire) > revision;
        if is_later(&changes.of_all) {
            return ChangedRights::All;
        }
        let mut buckets = Vec::new();
        if is_later(&changes.of_any_bucket) {
            for (bucket, changed_at) in (0..=u16::MAX).zip(&changes.by_bucket) {
                if is_later(changed_at) {
                    buckets.push(bucket);
                }
            }
        }
        if buckets.len() > MAX_LISTED_BUCKETS {
            return ChangedRights::All;
        }
        ChangedRights::Buckets(buckets)
    }
}
