//! Lists and finds stored users, bans, rule sets and namespaces.

pub(crate) mod applied;
pub(crate) mod bans;
pub(crate) mod namespaces;
pub(crate) mod rule_sets;
pub(crate) mod user_list;
