//! The revisions that a restore has skipped. Callers can hold them from the lost cluster, but they name no change of this one.

use super::entry::{CommittedEntry, Payload};
use crate::command::Command;
use crate::error::StoreError;
use crate::handle::Store;
use crate::state::transaction::Changes;
use crate::state::{key, value};

/// Records the revisions between `previous` and an entry, if that entry begins a restored cluster.
///
/// Only `portcullis restore` applies such an entry, and all nodes get the result in a snapshot. So it needs no cluster version.
pub(crate) fn record(changes: &mut Changes, previous: u64, entry: &CommittedEntry) -> Result<(), StoreError> {
    let is_restore =
        matches!(&entry.payload, Payload::Command(first) if matches!(first.command, Command::RecordRestore(_)));
    let first_lost = previous + 1;
    if is_restore && first_lost < entry.index {
        let end = value::encode_for(1, &entry.index)?;
        changes.insert(key::numbered(key::LOST_REVISIONS, &[first_lost]), Some(end));
    }
    Ok(())
}

impl Store {
    pub fn is_lost_revision(&self, revision: u64) -> bool {
        let keys = self.view().keys_with(&[key::LOST_REVISIONS]).unwrap_or_default();
        keys.iter().any(|key| {
            let range = key::number(key).zip(self.get::<u64>(key));
            range.is_some_and(|(first, end)| (first..end).contains(&revision))
        })
    }
}
