//! The page *Permissions* with its check of a topic, and the page of one group with its rules and members.

pub(crate) mod check;
pub(crate) mod members;
pub(crate) mod membership;
pub(crate) mod page;
mod result;
pub(crate) mod rule_editor;
pub(crate) mod rule_set;
pub(crate) mod shown;
mod sources;
mod steps;
