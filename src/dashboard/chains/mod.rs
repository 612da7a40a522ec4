//! The page of a chain, and the order of its steps.

pub(crate) mod order;
pub(crate) mod shares;
pub(crate) mod sources;
pub(crate) mod steps;
