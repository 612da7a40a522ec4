//! The gRPC interface for clients and operators: one file for each service.

mod audit;
mod authenticators;
mod bans;
mod configuration;
mod convert;
mod denials;
mod emqx;
mod error;
mod gateway;
mod guard;
mod json;
mod login;
mod login_messages;
mod mask;
mod nodes;
mod openapi;
mod operators;
mod pipeline;
mod revocations;
mod rule_sets;
mod server;
mod settings;
mod user_files;
mod users;

pub use self::server::{PublicParts, ServeError, public_server};
pub use self::settings::{PeerSettings, Settings};
