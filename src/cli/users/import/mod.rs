//! `portcullis user import`: sends a file of users, and sends it again without the finished rows if the connection breaks.

mod columns;
mod exchange;
mod file;
mod generated;
mod options;
mod parsers;
mod run;
mod sender;
mod summary;

pub(super) use self::options::ImportArgs;
pub(super) use self::parsers::{format_parser, password_type_parser};
pub(in crate::cli) use self::run::import_file;
pub(super) use self::run::{format_of, run};
