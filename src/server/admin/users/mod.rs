//! Built-in users: create, read, update, delete, import, export, rehash, unlock.

pub(crate) mod bootstrap;
pub(crate) mod bulk;
pub(crate) mod create;
pub(crate) mod export;
pub(crate) mod file;
mod groups;
pub(crate) mod import;
pub(crate) mod list;
pub(crate) mod locks;
pub(crate) mod names;
mod node_jobs;
pub(crate) mod passwords;
pub(crate) mod prefixes;
pub(crate) mod rehash;
pub(crate) mod rotate;
pub(crate) mod status;
mod twin_updates;
pub(crate) mod twins;
pub(crate) mod update;
