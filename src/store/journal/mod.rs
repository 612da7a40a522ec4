//! What a node must not forget: Raft log, vote, identity. Durable and checksummed by redb, which only this module uses.

mod error;
mod file;
mod handle;
mod log_view;
mod sync_times;
#[cfg(test)]
mod tests;
mod writer;

pub use self::error::JournalError;
pub use self::handle::{Journal, JournalContents, NodeIdentity, Settings};
pub use self::sync_times::SyncTimes;
pub use self::writer::stop_process;
