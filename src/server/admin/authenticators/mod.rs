//! Authenticators: create, update, delete, order, list, status.

pub(crate) mod chains;
pub(crate) mod create;
pub(crate) mod list;
pub(super) mod peaks;
pub(crate) mod secrets;
pub(crate) mod status;
pub(crate) mod update;
