//! The state outside Raft that nodes limit and copy from each other.

pub(super) mod bounded_tables;
pub(super) mod copies;
pub(super) mod remembered;
pub(super) mod shared_cache;
