//! EMQX 5 and 6: its export with the tables of Mnesia, its settings in HOCON, and `acl.conf`.

mod acl;
mod acl_location;
mod archive;
mod authenticator_entry;
mod authenticators;
mod bans;
mod broker_lines;
mod condition;
mod convert;
mod cursor;
mod erlang_source;
mod export;
#[cfg(fuzzing)]
mod fuzzing;
mod hashes;
mod hocon;
mod later_sources;
mod listeners;
mod mnesia;
mod permissions;
mod remains;
mod rule_table;
mod settings;
mod sources;
mod term;
#[cfg(test)]
mod tests;
mod user_row;
mod version;

pub use self::convert::{EmqxFiles, emqx};
#[cfg(fuzzing)]
pub use self::fuzzing::read_every_format;
