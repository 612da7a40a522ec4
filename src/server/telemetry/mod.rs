//! Logs, metrics and traces.

mod exposition;
mod log_queue;
mod logging;
mod metrics;
mod settings;
mod traces;

pub use self::logging::{LogFlush, start};
pub use self::metrics::{AuthorizationCounts, DESCRIPTIONS as METRICS, RememberedCounts, Sources, routes};
pub use self::settings::{Settings, SettingsError, TraceSettings};
pub use self::traces::{LoginSpan, Traces};
