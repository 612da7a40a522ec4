//! The gRPC interface for clients and operators: one file for each service.

mod applied_rules;
mod audit;
mod authenticators;
mod backend_status;
mod bans;
mod cluster_settings;
mod configuration;
mod convert;
mod counting;
mod denials;
mod error;
mod guard;
mod health;
mod login;
mod login_messages;
mod mask;
mod nodes;
mod operators;
mod own_writes;
mod pipeline;
mod preview;
mod revocations;
mod rule_sets;
mod server;
mod settings;
mod sign_in;
mod sites;
mod user_batches;
mod user_changes;
mod user_files;
mod users;

pub use self::convert::{double_to_json, json_to_struct, struct_to_json};
pub use self::error::{permission_denied, status};
pub use self::guard::{Interface, PUBLIC_REQUEST_BYTES, bearer};
pub use self::server::{GuardedServices, PublicParts, ServeError, public_server};
pub use self::settings::{PeerSettings, Settings};
