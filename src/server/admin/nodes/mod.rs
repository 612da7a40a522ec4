//! Nodes: members, health and the settings of the cluster.

mod backup;
mod compromise;
pub(crate) mod first_admin;
pub(crate) mod health;
pub(crate) mod members;
mod root_key;
pub(crate) mod settings;
pub(super) mod status;
