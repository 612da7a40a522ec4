//! Nodes: members, health and the settings of the cluster.

mod backup;
mod compromise;
pub(super) mod first_admin;
pub(super) mod health;
pub(super) mod members;
pub(super) mod needed_secrets;
mod root_key;
pub(crate) mod service;
pub(super) mod settings;
mod status;
