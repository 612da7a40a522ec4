//! Turns a copy of the state into the start of a new cluster. Raft does not run meanwhile, and the functions block.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

use openraft::{EntryPayload, Membership};
use portcullis_store::journal::Journal;
use portcullis_store::{Envelope, Store};

use super::snapshots::Snapshots;
use super::state_machine::store_entry;
use super::status::Member;
use super::types::{LogId, Proposal, RaftEntry, Vote, decode, decode_optional, encode, revision};

const READ_BYTES: usize = 1 << 20;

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
    for payload in [
        EntryPayload::Normal(Proposal(encode(first)?)),
        EntryPayload::Membership(membership),
    ] {
        log_id = LogId::new(*log_id.committed_leader_id(), log_id.index() + 1);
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
