//! The pages of built-in users and their namespaces.

pub(crate) mod attribute_lines;
pub(crate) mod deletion;
pub(crate) mod editor;
pub(crate) mod export;
mod fields;
pub(crate) mod list;
pub(crate) mod namespaces;
pub(crate) mod receipt;
pub(crate) mod rotation;
pub(crate) mod selection;
pub(crate) mod status;
