//! Lists and restores the earlier versions of authenticators and settings.

pub(super) mod list;
mod restore;
pub(crate) mod service;
