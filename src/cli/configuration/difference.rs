//! Shows what `apply` changes.

use std::path::Path;

use portcullis_client::pb::v1::planned_change::Action;
use portcullis_client::pb::v1::{Difference, PlannedChange};
use portcullis_model::text::{printable, shown_path};
use serde::Serialize;

use crate::cli::output::count;

/// What a file of users, rules or bans brings.
#[derive(Serialize)]
pub(super) struct FileOutcome {
    pub(super) file: String,
    pub(super) kind: &'static str,
    pub(super) added: u64,
    pub(super) replaced: u64,
    /// They exist, and stay as they are.
    pub(super) kept: u64,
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
            differing: Vec::new(),
        }
    }

    pub(super) const fn changes(&self) -> bool {
        self.added + self.replaced > 0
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
        let others = [(self.replaced, "replaced"), (self.kept, "left as in the cluster")]
            .into_iter()
            .filter(|(number, _)| *number > 0);
        let others: String = others.map(|(number, what)| format!(", {number} {what}")).collect();
        format!(
            "{} {}: {}{others}",
            if self.changes() { '+' } else { '=' },
            self.file,
            count(self.added, &format!("new {}", self.kind))
        )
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
    let lines = change
        .differences
        .iter()
        .flat_map(lines)
        .map(|line| format!("\n    {}", printable(&line)));
    [format!("{sign} {}{users}", printable(&change.object))]
        .into_iter()
        .chain(lines)
        .collect()
}

fn lines(Difference { field, before, after }: &Difference) -> Vec<String> {
    let label = if field == "rules" {
        String::new()
    } else {
        format!("{field}: ")
    };
    let signed = [('-', before), ('+', after)]
        .into_iter()
        .flat_map(|(sign, text)| text.lines().map(move |line| (sign, line)));
    signed.map(|(sign, line)| format!("{sign} {label}{line}")).collect()
}
