//! Decides logins and permissions for every interface.

mod authorize;
mod bans;
pub(crate) mod caches;
mod chain;
mod clock_jumps;
pub(crate) mod copies;
mod copy_age;
mod decider;
mod denied_topics;
mod guesses;
mod last_logins;
mod leases;
mod log;

mod login_test;
mod own_queues;
mod readmissions;
mod refusals;
mod request;
mod revocations;
mod revoked_clients;
mod saved;
mod service;
mod table_upkeep;
#[cfg(test)]
mod tests;

pub use self::authorize::{Authorization, BrokerChecks};
pub use self::caches::LoginCaches;
pub(crate) use self::leases::IssuedLease;
pub use self::log::{LoggedNames, LoginLog};
pub use self::login_test::test_login;
pub(crate) use self::own_queues::QueueUse;
pub(crate) use self::readmissions::{OUTAGE_WINDOW, Readmission, WINDOW as READMISSION_WINDOW};
pub(crate) use self::refusals::STEP as REQUEST_STEP;
pub(crate) use self::request::check_limits;
pub use self::request::{CallSpan, LoginRequest};
pub use self::revocations::{ClientRevocation, RevocationFeed, RevocationNews};
pub use self::revoked_clients::MAX_CHECKED_CLIENTS;
pub use self::saved::SavedLogins;
pub use self::service::{Explanation, LoginError, LoginResponse, LoginService};
pub use crate::permissions::DEFAULT_TABLE_BYTES;
