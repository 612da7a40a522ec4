//! `portcullis rules`

pub(super) mod chain_rules;
pub(super) mod rule_sets;
