//! The pages of built-in users and their namespaces.

pub(crate) mod attribute_lines;
pub(crate) mod bulk;
mod credentials;
pub(crate) mod deletion;
pub(crate) mod editor;
pub(crate) mod export;
mod fields;
mod group_chips;
pub(crate) mod list;
pub(crate) mod namespaces;
pub(crate) mod new_tenant;
pub(crate) mod page;
pub(crate) mod password_length;
mod pin;
pub(crate) mod query;
pub(crate) mod receipt;
mod recent_denials;
pub(crate) mod rotation;
pub(crate) mod selection;
pub(crate) mod status;
pub(crate) mod switch;
mod topic_rules;
pub(crate) mod twins;
