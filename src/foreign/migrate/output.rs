//! The result of a migration: a folder with the files of `apply`, and a report.

mod chains;
mod folder;
mod lists;
mod report;
mod users;

use std::collections::BTreeSet;
use std::path::Path;

use portcullis_model::auth::GLOBAL_CHAIN;
use serde::Serialize;
use serde_json::Value;

pub(super) use self::chains::MigratedChain;
use self::folder::PendingFolder;
use self::lists::BANS_FILE;
pub(super) use self::lists::RuleOwner;
pub(super) use self::report::shortened;
pub use self::report::{LOSSES_FILE, MigrationReport};
pub(super) use self::users::can_log_in;
use crate::apply_files::{ApplyFile, SETTINGS_FILE};

pub const BROKER_FILE: &str = "broker.conf";

pub struct MigrationOutput {
    folder: PendingFolder,
    main_chain: String,
    /// The files of users that can log in only with `allow_legacy_hashes`.
    with_weak_hashes: BTreeSet<String>,
    report: MigrationReport,
}

impl MigrationOutput {
    pub fn create(target: &Path) -> anyhow::Result<Self> {
        Ok(Self {
            folder: PendingFolder::create(target)?,
            main_chain: GLOBAL_CHAIN.to_owned(),
            with_weak_hashes: BTreeSet::new(),
            report: MigrationReport::default(),
        })
    }

    /// Uses another chain in place of `global`.
    pub fn set_main_chain(&mut self, name: &str) {
        name.clone_into(&mut self.main_chain);
    }

    /// The chain for the clients of all listeners that have no settings of their own.
    pub fn main_chain(&self) -> &str {
        &self.main_chain
    }

    /// Adds a line to a file.
    pub(super) fn line(&mut self, name: &str, line: &dyn std::fmt::Display) -> anyhow::Result<()> {
        self.folder.add_line(name, line)
    }

    fn json_line(&mut self, name: &str, line: &impl Serialize) -> anyhow::Result<()> {
        self.line(name, &serde_json::to_string(line)?)
    }

    fn yaml_file(&mut self, name: &str, file: &ApplyFile) -> anyhow::Result<()> {
        self.line(name, &file.to_yaml()?.trim_end())
    }

    pub fn finish(mut self) -> anyhow::Result<MigrationReport> {
        let mut file = ApplyFile {
            settings: Some(Value::from_iter([("no_authenticator", "deny")])),
            ..ApplyFile::default()
        };
        if self.folder.has_file(BANS_FILE) {
            file.bans = Some(BANS_FILE.to_owned());
        }
        self.yaml_file(SETTINGS_FILE, &file)?;
        self.line(".gitignore", &"# They have password hashes.\nusers*.ndjson")?;
        self.folder.finish()?;
        Ok(self.report)
    }
}
