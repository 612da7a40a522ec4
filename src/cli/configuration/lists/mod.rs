//! Files with the rules of names, or with bans.

mod bans;
mod entries;
mod file;
mod name_rules;
mod upload;

pub(super) use self::bans::BanFile;
pub(super) use self::file::ListFile;
pub(super) use self::name_rules::NameRulesFile;
pub(super) use self::upload::{PAGE_SIZE, UploadMode};
