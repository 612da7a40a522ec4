//! Decides logins and permissions for every interface.

mod authorize;
mod caches;
mod client_rules;
mod grants;
mod log;
mod login_test;
mod removals;
mod service;

pub use self::authorize::BrokerChecks;
pub use self::caches::LoginCaches;
pub use self::log::{LoggedNames, LoginLog};
pub use self::login_test::test_login;
pub use self::service::{CallSpan, Explanation, LoginError, LoginRequest, LoginResponse, LoginService};
