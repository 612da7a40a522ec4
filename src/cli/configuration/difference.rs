//! Shows what `apply` changes.

use std::path::Path;

use portcullis_client::pb::v1::planned_change::Action;
use portcullis_client::pb::v1::{Difference, PlannedChange};
use portcullis_model::text::{printable, shown_path};
use serde::Serialize;

use crate::cli::terminal::output::count;

/// What a file of users, rules or bans brings.
#[derive(Serialize)]
pub(super) struct FileOutcome {
    pub(super) file: String,
    pub(super) kind: &'static str,
    pub(super) added: u64,
    pub(super) replaced: u64,
    /// The number of entries that exist, and stay as they are.
    pub(super) kept: u64,
    /// The kept users that are not as in the file.
    pub(super) different: u64,
    /// The twins of users that the file changes.
    #[serde(skip_serializing_if = "portcullis_model::auth::is_unset")]
    pub(super) twins: u64,
    /// The kept bans that belong to this file from now on.
    #[serde(skip)]
    pub(super) claimed: u64,
    /// The first names that the cluster has with other rules, or with another end of their ban.
    #[serde(skip)]
    pub(super) differing: Vec<String>,
}

impl FileOutcome {
    pub(super) fn new(path: &Path, kind: &'static str) -> Self {
        Self {
            file: shown_path(path),
            kind,
            added: 0,
            replaced: 0,
            kept: 0,
            different: 0,
            twins: 0,
            claimed: 0,
            differing: Vec::new(),
        }
    }

    pub(super) const fn changes(&self) -> bool {
        self.added + self.replaced + self.twins > 0
    }

    pub(super) fn conflicts(&self) -> impl Iterator<Item = String> {
        self.differing.iter().map(|name| {
            format!(
                "`{}`: the cluster has another {} for `{}`. Take it into the file, or replace it with --overwrite.",
                self.file,
                self.kind,
                printable(name)
            )
        })
    }

    pub(super) fn line(&self) -> String {
        let sign = if self.changes() { '+' } else { '=' };
        let mut counts = vec![count(self.added, &format!("new {}", self.kind))];
        if self.replaced > 0 {
            counts.push(format!("{} replaced", self.replaced));
        }
        if self.kept > 0 {
            counts.push(format!("{} left as in the cluster", self.kept));
        }
        if self.different > 0 {
            counts.push(format!("{} of them different", self.different));
        }
        if self.twins > 0 {
            counts.push(count(self.twins, "changed twin"));
        }
        format!("{sign} {}: {}", self.file, counts.join(", "))
    }
}

pub(super) fn describe(change: &PlannedChange) -> String {
    let sign = match change.action() {
        Action::Create => '+',
        Action::Delete => '-',
        Action::Update | Action::Unspecified => '~',
    };
    let users = if change.users_deleted > 0 {
        format!(" with {}", count(change.users_deleted, "user"))
    } else {
        String::new()
    };
    let mut all = vec![format!("{sign} {}{users}", printable(&change.object))];
    for line in change.differences.iter().flat_map(lines) {
        all.push(format!("    {}", printable(&line)));
    }
    all.join("\n")
}

fn lines(difference: &Difference) -> Vec<String> {
    let Difference { field, before, after } = difference;
    let label = if field == "rules" {
        String::new()
    } else {
        format!("{field}: ")
    };
    let removed = before.lines().map(|line| format!("- {label}{line}"));
    let added = after.lines().map(|line| format!("+ {label}{line}"));
    removed.chain(added).collect()
}
