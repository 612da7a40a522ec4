//! Adds, lists and removes bans.

pub(super) mod changes;
