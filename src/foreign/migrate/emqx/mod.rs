//! EMQX 5 and 6: its export with the tables of Mnesia, its settings in HOCON, and `acl.conf`.

mod acl;
mod acl_location;
mod archive;
mod attributes;
mod authenticator_entry;
mod authenticators;
mod bans;
mod binary_term;
mod broker_lines;
mod condition;
mod convert;
mod export;
mod external_sources;
mod fuzzing;
mod hashes;
mod hocon;
mod listeners;
mod mnesia;
mod permissions;
mod profile;
mod remains;
mod rule_table;
mod settings;
mod sources;
#[cfg(test)]
mod tests;
mod user_row;
mod version;

pub use self::convert::{EmqxFiles, emqx};
pub use self::fuzzing::read_every_format;
pub use self::profile::SecurityProfile;
