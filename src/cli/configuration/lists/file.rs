//! A file of either kind that a YAML file names.

use portcullis_client::Client;

use super::bans::BanFile;
use super::entries::check_lines;
use super::name_rules::NameRulesFile;
use super::upload::{UploadMode, upload};
use crate::cli::configuration::difference::FileOutcome;
use crate::cli::configuration::mistakes::Mistakes;

pub(in crate::cli::configuration) enum ListFile {
    NameRules(NameRulesFile),
    Bans(BanFile),
}

impl ListFile {
    pub(in crate::cli::configuration) fn check(&self, mistakes: &mut Mistakes) {
        match self {
            Self::NameRules(file) => check_lines(file, mistakes),
            Self::Bans(file) => {
                check_lines(file, mistakes);
                file.warn_of_doubtful_bans();
            }
        }
    }

    pub(in crate::cli::configuration) async fn add(
        &self,
        client: &Client,
        mode: UploadMode,
    ) -> anyhow::Result<FileOutcome> {
        match self {
            Self::NameRules(file) => upload(file, client, mode).await,
            Self::Bans(file) => upload(file, client, mode).await,
        }
    }
}
