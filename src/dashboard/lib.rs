//! The dashboard: web pages, rendered on the server.

// The futures of the pages nest deeper than the default allows.
#![recursion_limit = "256"]

mod account;
mod addresses;
mod api_keys;
mod app_state;
mod assets;
mod attribute_lines;
mod authenticator_deletion;
mod authenticator_details;
mod authenticator_editor;
mod authenticator_form;
mod authenticator_overview;
mod authenticator_switches;
mod authenticator_types;
mod authenticators;
mod backend_status;
mod bans;
mod chain_order;
mod chain_shares;
pub mod change_words;
mod changes;
mod chart;
mod cluster;
mod cluster_health;
mod cluster_settings;
mod confirmation;
mod connect;
mod denial;
mod denials;
mod drafts;
mod flash;
mod form;
mod format;
mod groups;
mod help;
mod history;
mod imports;
mod live;
mod login_result;
mod namespaces;
mod operators;
mod origin;
mod overview;
mod page;
mod page_audit;
mod page_error;
mod palette;
mod permissions;
mod read_your_writes;
mod receipt;
mod request;
mod routes;
mod settings;
mod sign_in;
mod text_direction;
mod time_range;
mod time_zone;
mod try_login;
mod ui;
mod urls;
mod user;
mod user_export;
mod user_rotation;
mod user_status;
mod users;
pub mod words;

use portcullis_cluster::net;
use portcullis_model::{auth, fields, tasks, text};
use portcullis_server::{admin, audit};
#[cfg(test)]
use {portcullis_backends as backends, portcullis_cluster::wire};

pub use self::app_state::AppState;
pub use self::routes::routes;
pub use self::settings::Settings;
