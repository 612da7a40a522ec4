//! The thread that writes the journal. It commits all waiting jobs in one transaction, then reports them in their order.

use std::io::Write as _;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use super::error::JournalError;
use super::file::JournalChange;
use super::handle::SharedJournal;

/// `EX_IOERR`.
const EXIT_IO_ERROR: i32 = 74;
/// How long a stopping process waits for its last message to be written. Nothing may read it.
const LAST_MESSAGE_TIMEOUT: Duration = Duration::from_millis(100);
/// The path of the journal is checked after each commit, and this often between commits.
const PATH_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct WriteJob {
    /// Jobs are numbered in the order of the queue.
    pub(super) number: u64,
    pub(super) change: JournalChange,
    /// Called once the change is on disk.
    pub(super) done: Option<Box<dyn FnOnce() + Send>>,
}

impl WriteJob {
    fn bytes(&self) -> usize {
        match &self.change {
            JournalChange::Append(entries) => entries.iter().map(|(_, bytes)| bytes.len()).sum(),
            _ => 0,
        }
    }
}

/// Writes until the queue is closed. Any failure ends the process, because the node could no longer keep what it has promised.
pub(super) fn run(journal: &SharedJournal, jobs: &Receiver<WriteJob>, commit_bytes: usize) {
    let result = std::panic::catch_unwind(AssertUnwindSafe(|| write_batches(journal, jobs, commit_bytes)));
    match result {
        Ok(Ok(())) => {}
        Ok(Err(error)) => stop_process(&error.to_string()),
        Err(_) => stop_process("its writer panicked"),
    }
}

fn write_batches(journal: &SharedJournal, jobs: &Receiver<WriteJob>, commit_bytes: usize) -> Result<(), JournalError> {
    while let Some(first) = next_job(journal, jobs)? {
        let mut bytes = first.bytes();
        let mut batch = vec![first];
        while bytes < commit_bytes
            && let Ok(next) = jobs.try_recv()
        {
            bytes += next.bytes();
            batch.push(next);
        }
        commit(journal, batch)?;
    }
    commit(journal, Vec::new())
}

/// Returns `None` when the queue is closed.
fn next_job(journal: &SharedJournal, jobs: &Receiver<WriteJob>) -> Result<Option<WriteJob>, JournalError> {
    loop {
        match jobs.recv_timeout(PATH_CHECK_INTERVAL) {
            Ok(job) => return Ok(Some(job)),
            Err(RecvTimeoutError::Disconnected) => return Ok(None),
            Err(RecvTimeoutError::Timeout) => journal.check_path()?,
        };
    }
}

fn commit(journal: &SharedJournal, batch: Vec<WriteJob>) -> Result<(), JournalError> {
    let last = batch.last().map_or(0, |job| job.number);
    let (mut changes, waiting): (Vec<_>, Vec<_>) = batch.into_iter().map(|job| (job.change, job.done)).unzip();
    // The committed index is only a hint, so it never causes a commit while others may follow.
    changes.extend(journal.take_new_committed());
    if changes.is_empty() {
        return Ok(());
    }
    journal.commit(&changes)?;
    // The node does not stop, because its memory may hold the only copy of the data now.
    while !journal.check_path()? {
        if journal.is_closing.load(Ordering::Relaxed) {
            return Ok(());
        }
        #[expect(clippy::disallowed_methods, reason = "no event says that a file is back")]
        std::thread::sleep(PATH_CHECK_INTERVAL);
    }
    journal.show_written(last, changes);
    for done in waiting.into_iter().flatten() {
        done();
    }
    Ok(())
}

/// Ends the process. After a failed write it is unknown what is on disk, so nothing is retried or acknowledged.
pub fn stop_process(why: &str) -> ! {
    tracing::error!(why, "cannot write the journal, stopping the node");
    // The log is written by another thread, which may not get to this line before the process ends.
    let message = format!("portcullis: the journal cannot be written, this node stops: {why}\n");
    let (written, is_written) = sync_channel(1);
    let write = move || written.send(std::io::stderr().write_all(message.as_bytes()));
    let _ = std::thread::Builder::new().spawn(write);
    let _ = is_written.recv_timeout(LAST_MESSAGE_TIMEOUT);
    std::process::exit(EXIT_IO_ERROR)
}
