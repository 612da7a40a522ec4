//! Reads data folders of format 0, which builds before release 0.1.0 have written. No other code knows that format.

mod convert;
mod log;
mod records;
mod snapshot;

pub use self::convert::PlainState;
pub use self::log::is_log_entry;
pub use self::snapshot::SNAPSHOT_VERSION;
