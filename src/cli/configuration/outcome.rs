//! What `apply` has changed, and in what the cluster still differs from the files.

use portcullis_client::Client;
use portcullis_client::pb::v1 as pb;
use portcullis_model::text::printable;
use serde::Serialize;

use super::difference::FileOutcome;
use super::entry_files::EntryChanges;
use crate::cli::terminal::output::count;

const SHOWN_OBJECTS: usize = 10;

#[derive(Serialize)]
pub(super) struct ApplyOutcome {
    #[serde(flatten)]
    pub(super) response: pb::ApplyResponse,
    #[serde(flatten)]
    pub(super) entries: EntryChanges,
    /// Whether `--sync` was given, which deletes the entries of `not_in_files`.
    pub(super) sync: bool,
    /// What `--prune` would delete. `None` if the cluster has not said that, for example to a key of one chain.
    pub(super) objects_not_in_files: Option<Vec<String>>,
    /// The files from `migrate` describe one broker, and so lack the rest of the cluster on purpose.
    #[serde(skip)]
    pub(super) is_migration: bool,
}

impl ApplyOutcome {
    pub(super) fn changes(&self) -> usize {
        let files = self.entries.files.iter().filter(|file| file.changes()).count();
        let deletions = if self.sync { self.entries.not_in_files.len() } else { 0 };
        self.response.changes.len() + files + deletions
    }

    pub(super) fn summary(&self, is_dry_run: bool) -> String {
        let mut lines = Vec::new();
        // With --sync, these lines were shown before the question.
        if !self.sync {
            lines.extend(self.entries.files.iter().map(FileOutcome::line));
            for surplus in &self.entries.not_in_files {
                lines.push(format!("! Not in the files: {}", surplus.heading()));
            }
        }
        for bans in &self.entries.other_bans {
            lines.push(format!("! Not from these files, and kept: {}", bans.heading()));
        }
        let mut objects = self.objects_not_in_files.as_deref().unwrap_or_default();
        if self.is_migration && !objects.is_empty() {
            lines.push(format!(
                "! Not in the files, and kept: {}",
                count(objects.len() as u64, "object")
            ));
            objects = &[];
        }
        for object in objects.iter().take(SHOWN_OBJECTS) {
            lines.push(format!("! Not in the files: {}", printable(object)));
        }
        if objects.len() > SHOWN_OBJECTS {
            lines.push(format!("! … and {} more", objects.len() - SHOWN_OBJECTS));
        }

        let needs_sync = !self.sync && self.entries.needs_sync();
        let has_all_objects = self.objects_not_in_files.as_ref().is_some_and(Vec::is_empty);
        let is_equal = has_all_objects && !needs_sync && self.entries.other_bans.is_empty();
        let changes = count(self.changes() as u64, "change");
        lines.push(match self.changes() {
            0 if is_equal => "No changes: the cluster matches the files".to_owned(),
            0 => "No changes".to_owned(),
            _ if is_dry_run => format!("Dry run: {changes} to apply"),
            _ => format!("Applied {changes}"),
        });
        if !objects.is_empty() {
            lines.push("What the files lack is still in force. --prune deletes it.".to_owned());
            if is_dry_run {
                lines.push("Add --prune to let a dry run count it as a difference.".to_owned());
            }
        }
        if needs_sync {
            lines.push("Some users, rules or bans differ from the files. --sync makes them equal.".to_owned());
        }
        lines.join("\n")
    }
}

/// Asks which further objects the request would change with `prune`. `planned` is its plan as it is.
pub(super) async fn objects_not_in_files(
    client: &Client,
    request: &pb::ApplyRequest,
    planned: &pb::ApplyResponse,
) -> Option<Vec<String>> {
    if request.prune {
        return Some(Vec::new());
    }
    let pruning = pb::ApplyRequest {
        dry_run: true,
        prune: true,
        ..request.clone()
    };
    let mut service = client.configuration().max_decoding_message_size(usize::MAX);
    let pruned = service.apply(pruning).await.ok()?.into_inner();
    let is_further = |change: &pb::PlannedChange| planned.changes.iter().all(|other| other.object != change.object);
    let further = pruned.changes.into_iter().filter(is_further);
    Some(further.map(|change| change.object).collect())
}
