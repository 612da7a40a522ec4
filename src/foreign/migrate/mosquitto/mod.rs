//! Mosquitto: `password_file`, `acl_file`, dynamic security, and the options of mosquitto-go-auth.

mod acl_file;
mod broker_lines;
mod checks;
mod clients;
mod config;
mod convert;
mod go_auth;
mod go_auth_options;
mod listeners;
mod options;
#[cfg(test)]
mod tests;
mod users;

pub use self::convert::mosquitto;
