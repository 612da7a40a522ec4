//! Writes and reads the files of snapshots.

pub(crate) mod paced_file;
pub(crate) mod pending_snapshot;
pub(crate) mod snapshot_file;
