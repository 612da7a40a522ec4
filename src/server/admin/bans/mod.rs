//! Adds, lists and removes bans.

pub(super) mod changes;
pub(crate) mod service;
