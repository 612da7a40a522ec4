//! Finds built-in users, their twins and their status. It changes none.

pub(super) mod algorithms;
mod groups;
pub(super) mod limits;
pub(super) mod list;
pub(super) mod locks;
pub(super) mod names;
pub(super) mod prefixes;
pub(crate) mod service;
pub(super) mod status;
pub(super) mod twins;
