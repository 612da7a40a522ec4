//! Changes the rules of chains, groups, names and namespaces.

pub(super) mod chain_rules;
pub(super) mod rule_sets;
pub(crate) mod service;
