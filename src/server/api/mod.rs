//! The gRPC interface for clients and operators: one file for each service.

mod audit;
mod authenticators;
mod convert;
mod denials;
mod error;
mod guard;
mod login;
mod mask;
mod nodes;
mod operators;
mod pipeline;
mod server;
mod settings;
mod user_files;
mod users;

pub use self::server::{PublicParts, ServeError, Serving, public_server};
pub use self::settings::{PeerSettings, Settings};
