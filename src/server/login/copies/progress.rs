//! How far this node has read another, and from where it must read it again if a third node stops answering.

use std::collections::BTreeMap;

use portcullis_model::auth::{CopyCursor, Origin};

/// Orders the events of this node. A later one has a higher number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment(pub(super) u64);

/// A process that answers this node, so that its entries need not come from others.
#[derive(Clone, Copy)]
pub(super) struct DirectSource {
    pub(super) run: Origin,
    /// This node has all that the process has written before this moment.
    pub(super) complete_as_of: Moment,
}

#[derive(Clone, Copy)]
struct Checkpoint {
    cursor: CopyCursor,
    /// All entries before the cursor were written before this moment.
    at: Moment,
}

/// Where the pages have begun to leave out entries of one process that this node may lack.
struct SkippedRun {
    /// This node has all entries of the process that stand before this point.
    safe: Checkpoint,
    /// This becomes the safe point when the process has been read to its end once more.
    next: Checkpoint,
}

#[derive(Default)]
pub(super) struct Progress {
    pub(super) cursor: CopyCursor,
    skipped: BTreeMap<Origin, SkippedRun>,
}

impl Progress {
    /// Returns the processes that the next page leaves out. Moves the cursor back if earlier pages have left out another one.
    pub(super) fn skip(&mut self, sources: &[DirectSource], now: Moment) -> Vec<Origin> {
        let is_direct = |run: &Origin| sources.iter().any(|source| source.run == *run);
        let lost = self.skipped.iter().filter(|(run, _)| !is_direct(run));
        if let Some(earliest) = lost.map(|(_, skipped)| skipped.safe).min_by_key(|safe| safe.at) {
            self.cursor = earliest.cursor;
            // A checkpoint from before the cursor has moved back can be further ahead than a later one.
            for skipped in self.skipped.values_mut() {
                skipped.next = earliest;
                if earliest.at < skipped.safe.at {
                    skipped.safe = earliest;
                }
            }
        }
        self.skipped.retain(|run, _| is_direct(run));

        let here = Checkpoint {
            cursor: self.cursor,
            at: now,
        };
        for source in sources {
            let skipped = self
                .skipped
                .entry(source.run)
                .or_insert(SkippedRun { safe: here, next: here });
            if skipped.next.at < source.complete_as_of {
                skipped.safe = skipped.next;
                skipped.next = here;
            }
        }
        self.skipped.keys().copied().collect()
    }
}
