//! The paths of EMQX's REST API under `/api/v5`. They translate to calls of the gRPC services.

mod lenient;
mod authenticators;
mod bans;
mod import;
mod paging;
mod query;
mod request;
mod routes;
mod rules;
mod users;

pub(super) use self::routes::routes;
