//! Built-in users: create, read, update, delete, import, export, rehash, unlock.

pub(super) mod batch;
pub(super) mod create;
pub(super) mod passwords;
pub(super) mod rotate;
mod twin_updates;
pub(super) mod update;
