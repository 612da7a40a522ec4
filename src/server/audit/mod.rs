//! The audit log of this node: one event for each administrative call, in files that show tampering.

mod call;
mod files;
mod log;
mod outcome;

pub use portcullis_client::pb::v1::{AuditEvent, AuditFilter, Difference};
pub use portcullis_client::pb::{millis, timestamp};

pub use self::call::{AuditClass, annotate, origin};
pub use self::files::parse_event;
pub use self::log::{AuditLog, Settings};
pub use self::outcome::AuditOutcome;
