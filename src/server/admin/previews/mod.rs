//! The consequences of changes that are not made yet.

mod changes;
pub(crate) mod service;
