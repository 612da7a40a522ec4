//! Client of a backend beyond this node: timeouts, limits, circuit breaker, cache and health checks.

mod breaker;
mod cache;
mod client;
mod limiter;
mod settings;

pub(super) use self::cache::{CacheSettings, CachedResult, LookupOutput};
pub(super) use self::client::{BackendClient, Lookup};
pub(super) use self::settings::{LookupTimeout, RemoteSettings};
