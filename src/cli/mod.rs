//! The command line.

mod authenticators;
mod cluster;
mod configuration;
mod contexts;
mod dev;
mod download;
mod history;
mod hosts;
mod legacy;
mod logins;
mod machine;
mod migrate;
mod names;
mod namespaces;
mod operators;
mod options;
mod receipt;
mod revocations;
mod rules;
mod run;
mod sites;
mod terminal;
mod users;

pub use self::run::{command, main};
