//! Client of a backend beyond this node: timeouts, limits, circuit breaker, cache and health checks.

mod breaker;
mod cache;
mod client;
mod late_answers;
mod limiter;
mod settings;

pub(super) use self::cache::{AnswerKey, CachedResult, LookupOutput, TimedAnswer};
pub(super) use self::client::{BackendClient, Lookup};
pub(super) use self::settings::{LookupTimeout, RemoteSettings};
