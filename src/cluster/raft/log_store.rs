//! openraft's log storage, implemented by the journal.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};

use bytes::Bytes;
use futures_util::{Stream, stream};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogState, OptionalSend, RaftLogReader};
use portcullis_store::journal::{Journal, JournalContents};

use super::pre_votes::PreVotes;
use super::types::{LogId, Proposal, RaftEntry, TypeConfig, Vote, decode, decode_optional, encode, revision};

/// How many bytes of log are read at a time.
const READ_BYTES: usize = 1 << 20;
/// A larger proposal waits for its turn to be applied in the journal, and not in memory.
const MAX_COLLECTED_BYTES: usize = 4 << 10;

#[derive(Clone)]
pub(super) struct LogStore {
    journal: Journal,
    pre_votes: PreVotes,
}

impl LogStore {
    pub(super) fn new(journal: Journal, pre_votes: PreVotes) -> Self {
        Self { journal, pre_votes }
    }
}

/// Reads the proposal of a committed entry, if `entries_stream` has left it out. No real proposal is empty.
pub(super) fn complete(journal: &Journal, entry: RaftEntry) -> io::Result<RaftEntry> {
    if !matches!(&entry.payload, EntryPayload::Normal(Proposal(bytes)) if bytes.is_empty()) {
        return Ok(entry);
    }
    let index = entry.log_id.index();
    match read(journal, index..index.saturating_add(1))?.pop() {
        Some(whole) if whole.log_id == entry.log_id => Ok(whole),
        _ => Err(io::Error::other(format!("the committed entry {index} is missing"))),
    }
}

/// Reads at least one entry of the range, if there is any.
fn read(journal: &Journal, range: Range<u64>) -> io::Result<Vec<RaftEntry>> {
    let entries = journal.read(range, READ_BYTES)?;
    entries.iter().map(|(_, bytes)| decode(bytes)).collect()
}

/// Lets the log continue after the last applied entry, if it lacks that entry. After a crash, the state or an installed snapshot can
/// be ahead of the journal. A log that differs from a committed entry can never be committed from there on.
pub(super) async fn align_with_state(journal: &Journal, applied: LogId) -> io::Result<()> {
    let index = applied.index();
    if index < journal.first_index() {
        return Ok(());
    }
    match read(journal, index..index.saturating_add(1))?.pop() {
        Some(entry) if entry.log_id == applied => return Ok(()),
        Some(_) => journal.truncate_after(index.checked_sub(1)).await?,
        None => {}
    }
    tracing::info!(
        revision = revision(Some(&applied)),
        "the state is ahead of the log, which continues after it"
    );
    Ok(journal.purge(index, encode(&applied)?)?)
}

/// The last entry of the log, or the last purged one if the log is empty.
pub(super) fn last_log_id(contents: &JournalContents) -> io::Result<Option<LogId>> {
    match &contents.last {
        Some((_, bytes)) => Ok(Some(decode::<RaftEntry>(bytes)?.log_id)),
        None => decode_optional(contents.purged.as_ref()),
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<RaftEntry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let mut range = half_open(&range);
        let mut entries = Vec::new();
        loop {
            let read = read(&self.journal, range.clone())?;
            let Some(last) = read.last() else { return Ok(entries) };
            range.start = last.log_id.index().saturating_add(1);
            entries.extend(read);
        }
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<RaftEntry>> {
        read(&self.journal, start..end)
    }

    /// openraft collects these entries before it applies them, whatever their size. So large proposals are left out, and the state
    /// machine gets each from [`complete`].
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<RaftEntry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let state = (self.journal.clone(), half_open(&range), VecDeque::new());
        stream::try_unfold(
            state,
            |(journal, mut range, mut waiting): (Journal, _, VecDeque<_>)| async move {
                if waiting.is_empty() && range.start < range.end {
                    waiting.extend(read(&journal, range.clone())?);
                }
                let Some(mut entry) = waiting.pop_front() else {
                    return Ok(None);
                };
                if let EntryPayload::Normal(proposal) = &mut entry.payload
                    && proposal.len() > MAX_COLLECTED_BYTES
                {
                    *proposal = Proposal(Bytes::new());
                }
                range.start = entry.log_id.index().saturating_add(1);
                Ok(Some((entry, (journal, range, waiting))))
            },
        )
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        decode_optional(self.journal.contents()?.vote.as_ref())
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let contents = self.journal.contents()?;
        Ok(LogState {
            last_purged_log_id: decode_optional(contents.purged.as_ref())?,
            last_log_id: last_log_id(&contents)?,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    /// The winner of an election and its voters save their vote a second time, as committed. If they waited for a slow disk
    /// then, the new leader would lose its quorum before its first heartbeat. No promise depends on that flag: a node that has
    /// lost it only has no lease after its start, and no read relies on a lease.
    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let saved = self.read_vote().await?;
        if saved.is_some_and(|saved| saved.leader_id == vote.leader_id) {
            return Ok(self.journal.save_won_vote(encode(vote)?)?);
        }
        let write = self.journal.save_vote(encode(vote)?);
        Ok(self.pre_votes.pause_during(write).await?)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.journal.save_committed(committed.as_ref().map(encode).transpose()?);
        Ok(())
    }

    /// Returns `None` if the committed entry did not reach the disk before a power cut.
    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let contents = self.journal.contents()?;
        let committed: Option<LogId> = decode_optional(contents.committed.as_ref())?;
        let last = last_log_id(&contents)?;
        Ok(committed.filter(|committed| last.is_some_and(|last| committed.index() <= last.index())))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = entries.into_iter();
        let encoded = entries.map(|entry| Ok((entry.log_id.index(), encode(&entry)?)));
        let encoded: Vec<(u64, Bytes)> = encoded.collect::<io::Result<_>>()?;
        // Failures need no callback, because the journal ends the process then.
        let done = move || callback.io_completed(Ok(()));
        self.journal.append(encoded, Box::new(done));
        Ok(())
    }

    /// Refuses to delete committed entries, which stops the node. A leader without them was elected by nodes that had lost them.
    ///
    /// The truncation must be on disk before the committed index or the state passes these entries. After a crash, they would
    /// otherwise count as committed.
    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let committed: Option<LogId> = decode_optional(self.journal.contents()?.committed.as_ref())?;
        if last < committed {
            return Err(io::Error::other(format!(
                "the leader has lost acknowledged entries up to revision {}, which this node still has: another node was restored \
                 from an older copy",
                revision(committed.as_ref())
            )));
        }
        let write = self.journal.truncate_after(last.map(|last| last.index()));
        Ok(self.pre_votes.pause_during(write).await?)
    }

    /// No later step depends on a purge: the journal keeps the order of its changes, and [`align_with_state`] repeats a lost one.
    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        Ok(self.journal.purge(upto.index(), encode(&upto)?)?)
    }
}

fn half_open(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}
