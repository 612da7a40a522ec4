//! Logs, metrics and traces.

mod calls;
mod exposition;
mod health;
mod log_limit;
mod log_queue;
mod logging;
mod metrics;
mod process;
mod refused_keys;
mod settings;
mod sites;
mod traces;
mod undecided;

pub use self::calls::CallCounts;
pub use self::logging::{LogFlush, start};
pub use self::metrics::{AuthorizationCounts, DESCRIPTIONS as METRICS, RememberedCounts, Sources, routes};
pub use self::process::resident_bytes;
pub use self::refused_keys::RefusedKeys;
pub use self::settings::{Settings, SettingsError, TraceSettings};
pub use self::sites::{CopyAgeSample, FindingsSample, SiteSamples};
pub use self::traces::{LoginSpan, Traces};
pub use self::undecided::{UndecidedAt, UndecidedCounts, UndecidedKind};
