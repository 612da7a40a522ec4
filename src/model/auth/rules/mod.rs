//! Permission rules for topics, and the decision by them.

pub(super) mod permissions;
pub(super) mod rule;
pub(super) mod rule_order;
pub(super) mod rule_set;
pub(super) mod rule_source;
pub(super) mod source_steps;
pub(super) mod topic;
pub(super) mod topic_list;
