//! The command line.

mod audit;
mod authenticators;
mod authorize;
mod backup;
mod config;
mod confirmation;
mod contexts;
mod denials;
mod dev;
mod doctor;
mod error;
mod help;
mod hints;
mod history;
mod input;
mod layout;
mod local;
mod login;
mod login_result;
mod names;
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
