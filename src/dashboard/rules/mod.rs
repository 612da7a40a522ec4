//! What clients may do: the permissions of chains, groups and names, and bans.

pub(crate) mod bans;
pub(crate) mod groups;
pub(crate) mod permissions;
