//! Built-in users: create, read, update, delete, import, export, rehash, unlock.

pub(super) mod batch;
pub(super) mod create;
pub(super) mod passwords;
pub(super) mod rotate;
pub(crate) mod service;
mod twin_updates;
pub(super) mod update;
