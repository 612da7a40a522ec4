//! Mosquitto: `password_file`, `acl_file`, dynamic security, and the options of mosquitto-go-auth.

mod acl_file;
mod config;
mod convert;
mod go_auth;
#[cfg(test)]
mod tests;
mod users;

pub use self::convert::mosquitto;
