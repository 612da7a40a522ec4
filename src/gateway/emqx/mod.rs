//! The paths of EMQX's REST API under `/api/v5`. They translate to calls of the gRPC services.

mod authenticators;
mod bans;
mod entry;
mod import;
mod lenient;
mod metrics;
mod paging;
mod query;
mod request;
mod routes;
mod rules;
mod settings;
mod sources;
mod stored_rules;
mod users;
mod warnings;

pub(super) use self::routes::routes;
