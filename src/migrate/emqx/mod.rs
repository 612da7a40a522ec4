//! EMQX 5 and 6: its export with the tables of Mnesia, its settings in HOCON, and `acl.conf`.

mod acl;
mod archive;
mod authenticators;
mod bans;
mod convert;
mod cursor;
mod erlang_source;
#[cfg(fuzzing)]
mod fuzzing;
mod hocon;
mod mnesia;
mod permissions;
mod term;
#[cfg(test)]
mod tests;

pub use self::convert::{EmqxFiles, emqx};
#[cfg(fuzzing)]
pub use self::fuzzing::read_every_format;
