//! Brings the files of users, of the rules of names and of bans into the cluster.

use portcullis_client::Client;
use portcullis_model::text::printable;

use super::difference::FileOutcome;
use super::files::Files;
use super::lists::UploadMode;
use super::mistakes::Mistakes;
use super::surplus::{Surplus, find_surplus};
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::output::{count, print};

/// Rules and bans come first, so that no user can log in without them.
async fn add_files(
    client: &Client,
    files: &Files,
    mode: UploadMode,
    global: &GlobalOptions,
) -> anyhow::Result<Vec<FileOutcome>> {
    let mut outcomes = Vec::new();
    for list in &files.lists {
        outcomes.push(list.add(client, mode).await?);
    }
    for users in &files.users {
        if mode.dry_run && users.has_new_authenticator(client).await {
            outcomes.push(users.all_new());
        } else {
            outcomes.push(users.import(mode.dry_run, global).await?);
        }
    }
    Ok(outcomes)
}

/// What the files add and replace, and what they lack.
#[derive(serde::Serialize)]
pub(super) struct EntryChanges {
    pub(super) files: Vec<FileOutcome>,
    pub(super) not_in_files: Vec<Surplus>,
    /// The files lack these bans too, but have not brought them. So `--sync` leaves them.
    pub(super) other_bans: Vec<Surplus>,
}

impl EntryChanges {
    /// Adds the files, and deletes nothing.
    pub(super) async fn add(
        client: &Client,
        files: &Files,
        mode: UploadMode,
        global: &GlobalOptions,
    ) -> anyhow::Result<Self> {
        // The lists are shorter before the files are added.
        let surplus = find_surplus(client, files).await?;
        Ok(Self {
            files: add_files(client, files, mode, global).await?,
            not_in_files: surplus.owned,
            other_bans: surplus.foreign_bans,
        })
    }

    /// Finds what `--sync` will do, and sets the files up for it.
    pub(super) async fn plan_sync(client: &Client, files: &mut Files, global: &GlobalOptions) -> anyhow::Result<Self> {
        let mut mistakes = Mistakes::default();
        for (at, users) in files.users.iter().enumerate() {
            for earlier in files.users.iter().take(at) {
                users.check_apart_from(earlier, &mut mistakes);
            }
        }
        mistakes.check()?;
        for users in &mut files.users {
            users.stop_skipping();
        }
        let mode = UploadMode {
            dry_run: true,
            overwrite: true,
        };
        Self::add(client, files, mode, global).await
    }

    pub(super) fn print_plan(&self) -> anyhow::Result<()> {
        for file in &self.files {
            print(&file.line())?;
            for name in &file.differing {
                print(&format!("    ~ {}", printable(name)))?;
            }
        }
        for surplus in &self.not_in_files {
            print(&surplus.describe())?;
        }
        Ok(())
    }

    /// What the operator must accept before the plan is carried out.
    pub(super) fn consequence(&self, pruned_objects: usize) -> Option<String> {
        let replaced: u64 = self.files.iter().map(|file| file.replaced).sum();
        let entries: usize = self.not_in_files.iter().map(|surplus| surplus.names.len()).sum();
        let deleted = (entries + pruned_objects) as u64;
        if replaced + deleted == 0 {
            return None;
        }
        Some(format!(
            "--sync makes {} and {}",
            count(replaced, "replacement"),
            count(deleted, "deletion")
        ))
    }

    /// Deletes only what the plan has shown. Users go first, and their bans and denying rules last, so that an interruption frees nobody.
    pub(super) async fn sync(mut self, client: &Client, files: &Files, global: &GlobalOptions) -> anyhow::Result<Self> {
        for users in self.not_in_files.iter().filter(|surplus| surplus.has_users()) {
            users.delete(client).await?;
        }
        if self.files.iter().any(|file| file.changes() || file.claimed > 0) {
            let mode = UploadMode {
                dry_run: false,
                overwrite: true,
            };
            self.files = add_files(client, files, mode, global).await?;
        }
        for others in self.not_in_files.iter().filter(|surplus| !surplus.has_users()) {
            others.delete(client).await?;
        }
        Ok(self)
    }

    /// Whether the cluster still differs from the files after they were added.
    pub(super) fn needs_sync(&self) -> bool {
        !self.not_in_files.is_empty() || self.files.iter().any(|file| file.different > 0)
    }
}
