//! The progress of an import, in messages of limited size.

use std::collections::BTreeMap;

use portcullis_client::pb::v1::{ImportLosses, ImportUsersProgress};
use portcullis_store::{ImportCounts, TypedOutcome};
use tokio::sync::mpsc;

use super::batches::Batch;
use crate::admin::error::AdminError;

/// Bad rows in one message.
const MAX_BAD_ROWS: usize = 1000;
/// A message is sent at the latest when it has this many generated passwords.
const MAX_PASSWORDS: usize = 1000;

/// Adds up the batches and sends the progress.
pub(super) struct ProgressReporter {
    pub(super) progress: ImportUsersProgress,
    weak_hashes: BTreeMap<&'static str, u64>,
    has_named_slow_node: bool,
    pub(super) messages: mpsc::Sender<Result<ImportUsersProgress, AdminError>>,
}

impl ProgressReporter {
    pub(super) fn new(skip_rows: u64, messages: mpsc::Sender<Result<ImportUsersProgress, AdminError>>) -> Self {
        let progress = ImportUsersProgress {
            settled_rows: skip_rows,
            // This field of the first message shows that the node can merge.
            losses: Some(ImportLosses::default()),
            ..ImportUsersProgress::default()
        };
        Self {
            progress,
            weak_hashes: BTreeMap::new(),
            has_named_slow_node: false,
            messages,
        }
    }

    pub(super) async fn add(&mut self, batch: Batch, outcome: Option<TypedOutcome<ImportCounts>>) {
        let bad_rows = self.progress.bad_rows.len() + batch.bad_rows.len() + batch.duplicates.len();
        if bad_rows > MAX_BAD_ROWS || self.progress.generated.len() >= MAX_PASSWORDS {
            // A caller who does not read delays the import only here. One who is gone needs no message.
            let message = self.next_message();
            let _ = self.messages.send(Ok(message)).await;
        }
        let progress = &mut self.progress;
        let mut counts = batch.counts;
        if let Some(TypedOutcome { revision, reply }) = outcome {
            progress.revision = progress.revision.max(revision);
            if let Some(written) = reply {
                counts += written;
            }
        }
        let mut losses = batch.losses;
        // Only apply sees a user that was restricted just before the write, or replaced by an earlier attempt.
        losses.restrictions_lifted = losses.restrictions_lifted.max(counts.restrictions_lifted);
        progress.losses.get_or_insert_default().add(&losses);
        progress.created += counts.created;
        progress.replaced += counts.replaced;
        progress.unchanged += counts.unchanged;
        progress.skipped += counts.skipped;
        progress.failed += batch.bad_rows.len() as u64;
        progress.withheld += batch.withheld;
        progress.total += counts.total() + batch.bad_rows.len() as u64 + batch.withheld;
        progress.warnings.extend(batch.warnings);
        progress.preview = batch.preview;
        progress.has_bad_header |= batch.has_bad_header;
        progress.duplicates += batch.duplicates.len() as u64;
        progress.settled_rows += batch.rows;
        progress.changed_twins += batch.changed_twins;
        for id in batch.twin_authenticators {
            if !progress.twin_authenticators.contains(&id) {
                progress.twin_authenticators.push(id);
            }
        }
        progress.generated.extend(batch.generated);
        progress.bad_rows.extend(batch.bad_rows);
        progress.bad_rows.extend(batch.duplicates);
        for (name, count) in batch.hashes {
            *progress.hashes.entry(name).or_default() += count;
        }
        for (name, count) in batch.weak_hashes {
            *self.weak_hashes.entry(name).or_default() += count;
        }
        self.send();
    }

    /// Says once why the import is slow.
    pub(super) fn warn_of_slow_node(&mut self, node: u64) {
        if !std::mem::replace(&mut self.has_named_slow_node, true) {
            let warning = format!("node {node} receives changes slowly, and the import keeps to its pace");
            self.progress.warnings.push(warning);
        }
    }

    /// For the dry run of an import that is all or nothing: it counts valid rows that a bad row would keep from being stored.
    pub(super) fn warn_of_withheld_rows(&mut self) {
        let has_bad_rows = self.progress.failed > 0;
        let has_valid_rows = self.progress.total > self.progress.failed;
        if has_bad_rows && has_valid_rows {
            let warning = "this import is all or nothing, so it would not store the valid rows either";
            self.progress.warnings.push(warning.to_owned());
        }
    }

    /// Sends the progress, unless the caller has earlier messages to read: the next message contains everything.
    pub(super) fn send(&mut self) {
        if self.messages.capacity() > 0 {
            let message = self.next_message();
            let _ = self.messages.try_send(Ok(message));
        }
    }

    pub(super) async fn finish(mut self, result: Result<(), AdminError>) {
        let weak: u64 = self.weak_hashes.values().sum();
        if weak > 0 {
            let names: Vec<_> = self.weak_hashes.keys().copied().collect();
            let names = names.join(", ");
            let users = match weak {
                1 => format!("1 weak hash ({names}): this user"),
                _ => format!("{weak} weak hashes ({names}): these users"),
            };
            let warning = format!("{users} can log in only while `allow_legacy_hashes` is on");
            self.progress.warnings.push(warning);
        }
        self.progress.done = result.is_ok();
        self.progress.hashed_passwords = 0;
        let last = self.next_message();
        let _ = self.messages.send(Ok(last)).await;
        if let Err(error) = result {
            let _ = self.messages.send(Err(error)).await;
        }
    }

    /// The counts so far, and the rows and warnings since the last message.
    fn next_message(&mut self) -> ImportUsersProgress {
        let message = self.progress.clone();
        self.progress.bad_rows.clear();
        self.progress.warnings.clear();
        self.progress.generated.clear();
        message
    }
}

#[cfg(test)]
mod tests {
    use portcullis_client::pb::v1::BadRow;

    use super::{AdminError, Batch, ProgressReporter, mpsc};

    fn batch(bad_rows: u64) -> Batch {
        Batch {
            rows: bad_rows,
            bad_rows: vec![BadRow::default(); bad_rows as usize],
            ..Batch::default()
        }
    }

    #[tokio::test]
    async fn every_bad_row_is_reported_once_in_messages_of_limited_size() {
        let (sender, mut messages) = mpsc::channel(1);
        let mut report = ProgressReporter::new(0, sender);
        let adding = async {
            for _ in 0..20 {
                report.add(batch(600), None).await;
            }
            report.finish(Err(AdminError::Internal("broken".into()))).await;
        };
        let reading = async {
            let mut rows = 0;
            while let Some(Ok(message)) = messages.recv().await {
                assert!(message.bad_rows.len() <= 1000 && !message.done);
                rows += message.bad_rows.len() as u64;
                assert_eq!((message.failed, message.settled_rows), (rows, rows));
            }
            rows
        };
        assert_eq!(tokio::join!(adding, reading).1, 12_000);
    }

    #[tokio::test]
    async fn a_caller_who_reads_late_gets_the_latest_counts() {
        let (sender, mut messages) = mpsc::channel(1);
        let mut report = ProgressReporter::new(0, sender);
        for _ in 0..10 {
            report.add(batch(1), None).await;
        }
        assert_eq!(messages.recv().await.unwrap().unwrap().settled_rows, 1);
        report.send();
        assert_eq!(messages.recv().await.unwrap().unwrap().settled_rows, 10);
    }
}
