//! Follows an uploaded file through its import, and through those that repeat it with other choices.

use std::fs::File;
use std::io::Cursor;

use portcullis_cluster::ImportReport;
use portcullis_store::WriteOptions;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::jobs::in_words;
use super::kept::{KEPT_FOR, KeptFile, RepeatRequest};
use super::options::{ImportFile, ImportOptions};
use super::run::{ImportMessages, ImportPermit};
use super::service::ImportService;
use crate::admin::access::twins::Twins;
use crate::admin::error::AdminError;

/// The file of an import in the dashboard.
pub(super) enum JobFile {
    /// The file has no name, and is deleted when it is closed.
    Uploaded(File),
    Kept(KeptFile),
}

impl JobFile {
    /// Returns `None` if the file is too large or cannot be read.
    async fn keep(self) -> Option<KeptFile> {
        match self {
            Self::Kept(kept) => Some(kept),
            Self::Uploaded(file) => {
                let loaded = spawn_blocking(move || KeptFile::load(&file)).await.ok()?;
                loaded.ok()?
            }
        }
    }
}

/// An uploaded file, through its first import and those that repeat it.
pub(super) struct UploadTask {
    pub(super) service: ImportService,
    pub(super) author: WriteOptions,
    pub(super) session: String,
    pub(super) options: ImportOptions,
    /// The report of the current import, before its first row.
    pub(super) report: ImportReport,
}

impl UploadTask {
    pub(super) async fn start(
        &mut self,
        permit: ImportPermit,
        id: String,
        file: ImportFile,
    ) -> Result<ImportMessages, AdminError> {
        self.options.has_preview = true;
        self.options.stop = CancellationToken::new();
        let author = self.author.clone();
        let options = self.options.clone();
        let messages = self.service.import_as(permit, author, options, file).await?;
        self.report.id = id;
        self.report.dry_run = self.options.dry_run;
        self.report.with_twins = self.options.twins == Twins::Included;
        self.report.choices = Some(self.options.choices());
        self.service
            .jobs
            .add(self.report.clone(), &self.session, self.options.stop.clone());
        // The next request can go to another node.
        self.service.context.cluster.publish_report().await;
        Ok(messages)
    }

    pub(super) async fn run(mut self, mut messages: ImportMessages, mut file: JobFile) {
        while let Some((kept, requests)) = self.follow(messages, file).await {
            let Some(next) = self.wait_for_repetition(&kept, requests).await else {
                return;
            };
            messages = next;
            file = JobFile::Kept(kept);
        }
    }

    /// Records the progress. Keeps the file if nothing was stored, and other choices or a real import can change that.
    async fn follow(
        &mut self,
        mut messages: ImportMessages,
        file: JobFile,
    ) -> Option<(KeptFile, mpsc::Receiver<RepeatRequest>)> {
        let jobs = &self.service.jobs;
        let id = &self.report.id;
        let mut has_stored = false;
        let mut has_choices = false;
        let last = loop {
            let crashed = || Err(AdminError::Internal("the import has ended unexpectedly".into()));
            let progress = match messages.recv().await.unwrap_or_else(crashed) {
                Ok(progress) => progress,
                error => break error,
            };
            has_stored = !self.options.dry_run && progress.total > progress.failed + progress.withheld;
            has_choices = progress
                .preview
                .as_ref()
                .is_some_and(|preview| preview.bare_hash_length > 0 || !preview.columns.is_empty());
            if progress.done {
                // A repetition need not estimate what this pass has counted.
                self.report.expected_rows = progress.total;
                break Ok(progress);
            }
            if !jobs.update(id, Ok(progress)) {
                return None;
            }
        };

        let can_change = match &last {
            Ok(progress) => progress.total > 0,
            Err(_) => has_choices,
        };
        let kept = if can_change && !has_stored {
            file.keep().await
        } else {
            None
        };
        // The file must wait before the import is shown as ended, so that its page has the form.
        let waiting = kept.map(|kept| {
            let requests = jobs.waiting.lock().add(id, &self.session, kept.as_ref().len() as u64);
            (kept, requests)
        });
        jobs.update(id, last);
        waiting
    }

    async fn wait_for_repetition(
        &mut self,
        kept: &KeptFile,
        mut requests: mpsc::Receiver<RepeatRequest>,
    ) -> Option<ImportMessages> {
        let deadline = Instant::now() + KEPT_FOR;
        loop {
            let RepeatRequest { repetition, reply } = timeout_at(deadline, requests.recv()).await.ok()??;
            self.options = ImportOptions {
                owner: self.options.owner.clone(),
                format: self.options.format,
                scope: self.options.scope.clone(),
                twins: Twins::included_if(repetition.with_twins),
                ..ImportOptions::from(repetition.choices.unwrap_or_default())
            };
            let started = match self.service.reserve_import_in(&self.options.scope) {
                Ok(permit) => {
                    self.start(permit, repetition.new_id, Box::new(Cursor::new(kept.clone())))
                        .await
                }
                Err(error) => Err(error),
            };
            let _ = reply.send(started.as_ref().map(drop).map_err(in_words));
            if let Ok(messages) = started {
                return Some(messages);
            }
        }
    }
}
