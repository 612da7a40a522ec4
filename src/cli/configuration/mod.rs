//! `portcullis dump` and `portcullis apply`: the configuration as YAML files.

mod apply;
mod collection;
mod difference;
mod dump;
mod dump_content;
mod entry_files;
mod files;
mod lists;
mod mistakes;
mod outcome;
mod place;
mod rules;
mod settings;
mod shared_chains;
mod sign_in;
mod sites;
mod source;
mod surplus;
#[cfg(test)]
mod tests;
mod users;

pub(super) use self::apply::{ApplyOptions, apply};
pub(super) use self::dump::{DumpOptions, dump};
