//! Decides logins and permissions for every interface.

mod authorize;
mod bans;
mod caches;
mod chain;
mod client_rules;
mod decider;
mod grants;
mod last_logins;
mod log;
mod login_test;
mod removals;
mod request;
mod revocations;
mod revoked_clients;
mod service;
mod shared_rules;
#[cfg(test)]
mod tests;

pub use self::authorize::BrokerChecks;
pub use self::caches::LoginCaches;
pub use self::log::{LoggedNames, LoginLog};
pub use self::login_test::test_login;
pub use self::request::{CallSpan, LoginRequest};
pub use self::revocations::{ClientRevocation, RevocationFeed, RevocationNews};
pub use self::revoked_clients::{MAX_CHECKED_CLIENTS, PastLogin};
pub use self::service::{Explanation, LoginError, LoginResponse, LoginService};
pub(crate) use self::shared_rules::rules_at_login;
