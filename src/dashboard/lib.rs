//! The dashboard: web pages, rendered on the server.

// The futures of the pages nest deeper than the default allows.
#![recursion_limit = "256"]

mod app_state;
mod assets;
mod authenticators;
mod chains;
mod changes;
mod connect;
mod form;
mod help;
mod imports;
mod logins;
mod nodes;
mod operators;
mod overview;
mod palette;
mod permissions;
mod routes;
mod rules;
mod settings;
mod sites;
mod ui;
mod urls;
mod users;
mod web;

pub use self::app_state::AppState;
pub use self::routes::routes;
pub use self::settings::Settings;
