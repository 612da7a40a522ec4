//! `portcullis user`: the users of a built-in database.

pub(super) mod applied_rules;
mod bulk;
mod command;
mod delete;
mod edit;
mod export;
mod generated;
mod import;
mod list;
mod list_edits;
mod lock;
mod missing;
mod name_lists;
mod namesakes;
mod offers;
mod password_file;
mod rotate;
mod selection;
mod shown;

pub(super) use self::command::{UserCommand, run};
pub(super) use self::delete::send_deletion;
pub(super) use self::import::import_file;
pub(super) use self::namesakes::found_elsewhere;
pub(super) use self::offers::require_twins;
