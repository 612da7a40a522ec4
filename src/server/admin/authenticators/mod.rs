//! Authenticators: create, update, delete, order, list, status.

pub(super) mod create;
pub(crate) mod service;
pub(super) mod trials;
pub(super) mod update;
