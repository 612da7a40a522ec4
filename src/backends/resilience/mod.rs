//! Client of a backend beyond this node: timeouts, limits, circuit breaker, cache and health checks.

mod breaker;
mod cache;
mod client;
mod late_answers;
mod limiter;
mod settings;
mod test_client;

pub(super) use self::cache::{AnswerKey, CachedResult, LookupOutput, TimedAnswer};
pub(super) use self::client::{BackendClient, Lookup};
pub(super) use self::settings::{LookupTimeout, RemoteSettings};
pub(super) use self::test_client::{TEST_CLIENT, look_up_test_client, made_up_client};
