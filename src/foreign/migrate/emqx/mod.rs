//! EMQX 5 and 6: its export with the tables of Mnesia, its settings in HOCON, and `acl.conf`.

mod acl;
mod acl_location;
mod archive;
mod authenticators;
mod bans;
mod broker_lines;
mod convert;
mod cursor;
mod erlang_source;
mod export;
#[cfg(fuzzing)]
mod fuzzing;
mod hocon;
mod listeners;
mod mnesia;
mod permissions;
mod remains;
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
