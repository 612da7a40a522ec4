//! The journal as readers see it: the newest log entries, even before they are on disk, and the last saved values.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::handle::NodeIdentity;

/// An entry in memory, with the number of the job that writes it.
struct RecentEntry {
    job: u64,
    bytes: Bytes,
}

/// The last entry that was purged.
#[derive(Serialize, Deserialize)]
pub(super) struct PurgedEntry {
    pub(super) index: u64,
    /// The encoded log id.
    pub(super) position: Bytes,
}

/// Where entries can be read.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum EntryLocation {
    Memory(Vec<(u64, Bytes)>),
    File(Range<u64>),
}

pub(super) struct LogView {
    pub(super) identity: NodeIdentity,
    /// A new vote shows only once it is on disk, like `identity` and `marks`, because a power cut must not undo a vote that was used.
    pub(super) vote: Option<Bytes>,
    pub(super) marks: Option<Bytes>,
    pub(super) committed: Option<Bytes>,
    /// Whether `committed` must be written with the next commit.
    pub(super) has_new_committed: bool,
    pub(super) purged: Option<PurgedEntry>,
    /// Index of the first entry, if there are any.
    pub(super) first: u64,
    /// Index of the last entry, if there are any.
    pub(super) last: Option<u64>,
    /// This number changes whenever entries are deleted.
    pub(super) version: u64,
    recent: BTreeMap<u64, RecentEntry>,
    recent_bytes: usize,
    max_recent_bytes: usize,
}

impl LogView {
    pub(super) fn new(identity: NodeIdentity, max_recent_bytes: usize) -> Self {
        Self {
            identity,
            vote: None,
            marks: None,
            committed: None,
            has_new_committed: false,
            purged: None,
            first: 0,
            last: None,
            version: 0,
            recent: BTreeMap::new(),
            recent_bytes: 0,
            max_recent_bytes,
        }
    }

    /// Shows the entries to readers.
    pub(super) fn append(&mut self, job: u64, entries: &[(u64, Bytes)]) {
        if self.last.is_none()
            && let Some((first, _)) = entries.first()
        {
            self.first = *first;
        }
        for (index, bytes) in entries {
            let bytes = bytes.clone();
            self.recent_bytes += bytes.len();
            if let Some(old) = self.recent.insert(*index, RecentEntry { job, bytes }) {
                self.recent_bytes -= old.bytes.len();
            }
            self.last = self.last.max(Some(*index));
        }
    }

    pub(super) fn truncate_from(&mut self, first: u64) {
        let removed = self.recent.split_off(&first);
        self.recent_bytes -= size(&removed);
        let kept = first.checked_sub(1).filter(|kept| *kept >= self.first);
        self.last = self.last.and_then(|last| kept.map(|kept| last.min(kept)));
        self.version += 1;
    }

    /// Removes the entries up to `index`, whose encoded log id is `position`.
    pub(super) fn purge(&mut self, index: u64, position: Bytes) {
        let next = index.saturating_add(1);
        let kept = self.recent.split_off(&next);
        self.recent_bytes -= size(&self.recent);
        self.recent = kept;
        self.purged = Some(PurgedEntry { index, position });
        self.first = self.first.max(next);
        self.last = self.last.filter(|last| *last > index);
        self.version += 1;
    }

    /// Frees the oldest entries beyond the limit, if they are on disk: all up to the job `written`.
    pub(super) fn free_recent(&mut self, written: u64) {
        while self.recent_bytes > self.max_recent_bytes {
            match self.recent.first_entry() {
                Some(oldest) if oldest.get().job <= written => self.recent_bytes -= oldest.remove().bytes.len(),
                _ => break,
            }
        }
    }

    /// Finds entries of `range`: at least one if there is any, up to about `max_bytes`.
    pub(super) fn find(&self, range: &Range<u64>, max_bytes: usize) -> EntryLocation {
        let start = range.start.max(self.first);
        let end = range.end.min(self.last.map_or(0, |last| last.saturating_add(1)));
        if start >= end {
            return EntryLocation::Memory(Vec::new());
        }
        let first_recent = self.recent.keys().next().copied().unwrap_or(u64::MAX);
        if start < first_recent {
            return EntryLocation::File(start..end.min(first_recent));
        }
        let mut entries = Vec::new();
        let mut size = 0;
        for (index, entry) in self.recent.range(start..end) {
            size += entry.bytes.len();
            if size > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push((*index, entry.bytes.clone()));
        }
        EntryLocation::Memory(entries)
    }
}

fn size(entries: &BTreeMap<u64, RecentEntry>) -> usize {
    entries.values().map(|entry| entry.bytes.len()).sum()
}
