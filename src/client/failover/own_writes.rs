//! Passes the revision of the client's last write on, so that every node shows it that write.

use http::HeaderMap;
use parking_lot::Mutex;

use crate::protocol::{MIN_REVISION_HEADER, MinRevision, REVISION_HEADER};

#[derive(Default)]
pub(crate) struct OwnWrites(Mutex<Option<MinRevision>>);

impl OwnWrites {
    pub(crate) fn require_latest(&self) {
        *self.0.lock() = Some(MinRevision::Latest);
    }

    /// Returns what the request now asks for.
    pub(super) fn add_to(&self, request: &mut HeaderMap) -> Option<MinRevision> {
        let wanted = (*self.0.lock())?;
        request.insert(&MIN_REVISION_HEADER, wanted.header_value());
        Some(wanted)
    }

    pub(super) fn note(&self, asked: Option<MinRevision>, response: &HeaderMap) {
        let header = response.get(&REVISION_HEADER);
        let Some(revision) = header.and_then(|value| value.to_str().ok()?.parse().ok()) else {
            return;
        };
        let mut wanted = self.0.lock();
        let is_newer = matches!(*wanted, Some(MinRevision::AtLeast(known)) if known < revision);
        // A node that has caught up has less than was asked only if its cluster has gone back. The old revision must then be forgotten.
        if is_newer || *wanted == asked {
            *wanted = Some(MinRevision::AtLeast(revision));
        }
    }
}
