//! Turns a copy of the state into the start of a new cluster. Raft does not run meanwhile, and the functions block.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

use openraft::{EntryPayload, Membership};
use portcullis_model::auth::Timestamp;
use portcullis_store::journal::Journal;
use portcullis_store::{Envelope, Store};

use super::snapshots::Snapshots;
use super::state_machine::store_entry;
use super::status::Member;
use super::types::{LogId, Proposal, RaftEntry, Vote, decode, decode_optional, encode, revision};

const READ_BYTES: usize = 1 << 20;

/// The first revision of a restored cluster counts the seconds since the beginning of 2026.
const FIRST_SECOND: u64 = 1_767_225_600;
/// No cluster sustains this rate of writes.
const REVISIONS_PER_SECOND: u64 = 100_000;
/// The Mosquitto plugin prints a revision with at most 15 digits.
const HIGHEST_FIRST_REVISION: u64 = 500_000_000_000_000;
/// A restore skips this many revisions if the clock is of no use.
const SKIPPED_WITHOUT_CLOCK: u64 = 1_000_000_000;

/// Applies the rest of a log, whether it is known to be committed or not: a lost leader may have acknowledged it.
pub fn apply_log(journal: &Journal, store: &Store) -> io::Result<()> {
    let purged: Option<LogId> = decode_optional(journal.contents()?.purged.as_ref())?;
    if revision(purged.as_ref()) > store.applied().index {
        return Err(io::Error::other(
            "entries are missing between the state and the journal: use another node or a backup",
        ));
    }
    loop {
        let entries = journal.read(store.applied().index..u64::MAX, READ_BYTES)?;
        let entries = entries
            .iter()
            .map(|(_, bytes)| store_entry(decode(bytes)?))
            .collect::<io::Result<Vec<_>>>()?;
        if entries.is_empty() {
            return Ok(());
        }
        store.apply(&entries).map_err(io::Error::other)?;
    }
}

/// A revision above all that the lost cluster can have given to callers, so that they never wait for one and none means two changes.
///
/// A fixed distance from the backup would not do, because the lost cluster can itself have been restored from that backup.
fn first_revision(of_backup: u64, Timestamp(now_ms): Timestamp) -> u64 {
    let seconds = (now_ms / 1000).saturating_sub(FIRST_SECOND);
    let by_clock = seconds.saturating_mul(REVISIONS_PER_SECOND);
    if of_backup < by_clock && by_clock <= HIGHEST_FIRST_REVISION {
        return by_clock;
    }
    of_backup + SKIPPED_WITHOUT_CLOCK
}

/// Applies `first`, and makes the node with this empty journal the only member. Returns the id of the new cluster.
pub async fn found_cluster(
    journal: &Journal,
    store: &Store,
    snapshots: PathBuf,
    member: Member,
    first: &Envelope,
) -> io::Result<String> {
    let id = journal.identity().node_id;
    let cluster_id = uuid::Uuid::new_v4().to_string();
    let membership =
        Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, member)])).map_err(io::Error::other)?;
    let mut log_id: LogId = decode(&store.applied().position)?;
    let payloads = [
        EntryPayload::Normal(Proposal(encode(first)?)),
        EntryPayload::Membership(membership),
    ];
    for (revision, payload) in (first_revision(store.applied().index, first.at)..).zip(payloads) {
        log_id = LogId::new(*log_id.committed_leader_id(), revision - 1);
        store
            .apply(&[store_entry(RaftEntry { log_id, payload })?])
            .map_err(io::Error::other)?;
    }

    // Nodes that join get this snapshot, because the log starts after it.
    let snapshot = Snapshots::open(snapshots)?.path(revision(Some(&log_id)));
    store.write_snapshot(&snapshot, &cluster_id).map_err(io::Error::other)?;

    journal.adopt(&cluster_id)?;
    journal.purge(log_id.index(), encode(&log_id)?)?;
    let vote = Vote::new(log_id.committed_leader_id().term + 1, id);
    journal.save_vote(encode(&vote)?).await?;
    Ok(cluster_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The beginning of 2027.
    const NOW: Timestamp = Timestamp(1_798_761_600_000);

    #[test]
    fn a_second_restore_of_a_backup_passes_the_writes_after_the_first_one() {
        let first = first_revision(2000, NOW);
        let a_minute_later = Timestamp(NOW.0 + 60_000);
        assert!(first_revision(2000, a_minute_later) > first + 60 * 50_000);
        assert!(first_revision(first + 10, a_minute_later) > first + 60 * 50_000);
    }

    #[test]
    fn a_wrong_clock_still_raises_the_revision_within_bounds() {
        for of_backup in [2000, first_revision(2000, NOW)] {
            for wrong in [Timestamp(0), Timestamp(u64::MAX)] {
                assert_eq!(first_revision(of_backup, wrong), of_backup + 1_000_000_000);
            }
        }
    }
}
