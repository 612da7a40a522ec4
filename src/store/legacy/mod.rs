//! What exists only for earlier releases: the readers of format 0 and of the history of cluster version 1.

pub mod format_0;
pub(crate) mod version_1_changes;
