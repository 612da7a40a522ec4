//! The command line.

mod audit;
mod authenticators;
mod authorize;
mod backup;
mod dev;
mod doctor;
mod error;
mod history;
mod input;
mod local;
mod login;
mod nodes;
mod operators;
mod options;
mod output;
mod output_file;
mod rules;
mod run;
mod secrets;
mod serve;
mod settings;
mod setup_token;
mod status;
mod users;

pub use self::run::{command, main};
