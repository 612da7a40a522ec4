//! Sends the batches of a change, shows their progress, and stops between two of them.

use std::collections::HashSet;
use std::io;
use std::io::IsTerminal as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::anyhow;
use futures_util::FutureExt as _;
use indicatif::{ProgressBar, ProgressStyle};
use portcullis_client::pb::v1::{BatchUsersResponse, Claim};
use portcullis_server::words;
use serde::Serialize;
use tokio::signal::unix::{SignalKind, signal};
use tonic::{Code, Status};

use crate::cli::options::{DatabaseOptions, GlobalOptions};
use crate::cli::receipt::{StoredChange, Wait};
use crate::cli::terminal::output::{note, warn};
use crate::cli::users::missing::claims_of_missing;
use crate::cli::users::name_lists::ListedName;

/// A batch can wait for a slow member, or for the keys of SCRAM users.
pub(super) const BATCH_TIMEOUT: Duration = Duration::from_secs(120);

/// The lines of `--names` that have found no user.
#[derive(Default)]
pub(super) struct UnknownNames {
    lines: Vec<usize>,
    pub(super) claims: Vec<Claim>,
}

impl UnknownNames {
    pub(super) fn new(listed: &[ListedName], database: &DatabaseOptions) -> Self {
        let mut seen = HashSet::new();
        let names = listed
            .iter()
            .map(|listed| &listed.name)
            .filter(|name| seen.insert(*name));
        Self {
            lines: listed.iter().map(|listed| listed.line).collect(),
            claims: claims_of_missing(&Vec::from_iter(names.cloned()), database),
        }
    }
}

pub(super) struct Batches<'a> {
    pub(super) size: usize,
    /// The word for the users that are changed.
    pub(super) verb: &'a str,
    /// How the operator continues after an interruption.
    pub(super) advice: &'a str,
    pub(super) unknown: &'a UnknownNames,
    /// The operator has read these with the plan, so the result does not repeat them.
    pub(super) planned_warnings: &'a [String],
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SentBatches {
    #[serde(flatten)]
    pub(super) counts: BatchUsersResponse,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unknown_lines: Vec<usize>,
    #[serde(skip)]
    claims: Vec<Claim>,
}

impl Batches<'_> {
    /// `send` gets a batch and its request id. After an error or a signal, this function says what is done.
    pub(super) async fn send<T>(
        &self,
        users: &[T],
        send: impl AsyncFn(&[T], String) -> Result<BatchUsersResponse, Status>,
        global: &GlobalOptions,
    ) -> anyhow::Result<SentBatches> {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let bar = progress_bar(users.len())?;
        let mut counts = BatchUsersResponse::default();
        let mut claims = Vec::new();
        for batch in users.chunks(self.size) {
            let is_stopped = interrupt.recv().now_or_never().is_some() || terminate.recv().now_or_never().is_some();
            // A repetition has other batches, so `--request-id` cannot name them.
            let result = if is_stopped {
                Err(anyhow!("stopped"))
            } else {
                let sent = send(batch, uuid::Uuid::new_v4().to_string()).await;
                // The cluster refuses such a change as a whole, as a site does for its copy. A repetition cannot help.
                if let Err(refusal) = &sent
                    && refusal.code() == tonic::Code::FailedPrecondition
                    && counts.total() == 0
                {
                    bar.finish_and_clear();
                    global.show(&counts, |_| "Nothing was changed".to_owned())?;
                    return Err(refusal.clone().into());
                }
                sent.map_err(|error| {
                    anyhow!(error).context(format!("the next {} users may or may not be changed", batch.len()))
                })
            };
            match result {
                Ok(mut response) => {
                    claims.extend(response.claim.take());
                    counts.add(response);
                }
                Err(error) => {
                    bar.finish_and_clear();
                    warn(&counts.warnings);
                    let done = words::bulk::counts(&counts, self.verb);
                    let all = words::count_of(users.len() as u64, "user");
                    global.show(&counts, |_| format!("Of {all}: {done} so far"))?;
                    note(self.advice);
                    return Err(error);
                }
            }
            bar.set_position(counts.total());
        }
        bar.finish_and_clear();
        // The operator has meant the whole list, so its receipt must not hold without these names.
        if !claims.is_empty() {
            claims.extend(self.unknown.claims.iter().cloned());
        }
        Ok(SentBatches {
            counts,
            unknown_lines: self.unknown.lines.clone(),
            claims,
        })
    }

    /// Shows the result with `remark` below it.
    pub(super) async fn show(
        &self,
        sent: &SentBatches,
        remark: &str,
        wait: Wait,
        global: &GlobalOptions,
    ) -> anyhow::Result<ExitCode> {
        let counts = &sent.counts;
        warn(&Vec::from_iter(counts.refusals.iter().map(words::bulk::refusal)));
        let text = format!(
            "{}: {} (revision {})\n{remark}",
            words::count_of(counts.total(), "user"),
            words::bulk::counts(counts, self.verb),
            counts.revision
        );
        let mut new_warnings = counts.warnings.clone();
        new_warnings.retain(|warning| !self.planned_warnings.contains(warning));
        let change = StoredChange {
            revision: counts.revision,
            warnings: &new_warnings,
            claims: &sent.claims,
        };
        let code = wait.show(global, sent, text.trim_end().to_owned(), change).await?;
        Ok(if counts.refused > 0 { ExitCode::FAILURE } else { code })
    }
}

pub(super) fn too_old(error: Status) -> anyhow::Error {
    if error.code() == Code::Unimplemented {
        return anyhow!("this node is too old to change many users at once. Upgrade it.");
    }
    error.into()
}

fn progress_bar(users: usize) -> anyhow::Result<ProgressBar> {
    if !io::stderr().is_terminal() {
        return Ok(ProgressBar::hidden());
    }
    let style = ProgressStyle::with_template("{bar:20} {human_pos} of {human_len} users; Ctrl-C stops")?;
    let bar = ProgressBar::new(users as u64).with_style(style);
    bar.enable_steady_tick(Duration::from_millis(250));
    Ok(bar)
}
