//! Whether the memory of a node is fresh enough for a read.

pub(crate) mod freshness;
pub(crate) mod requirement;
pub(crate) mod silences;
