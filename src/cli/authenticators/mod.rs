//! `portcullis authenticator`

mod changes;
mod command;
mod file;
mod patch;
mod tables;
mod types;
mod update;

pub(super) use self::changes::warn_of_test;
pub(super) use self::command::{AuthenticatorCommand, list_all, run};
pub(super) use self::file::from_object;
