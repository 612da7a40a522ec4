//! The pages about the cluster: its nodes, its health and its settings.

pub(crate) mod cluster;
pub(crate) mod cluster_health;
pub(crate) mod cluster_settings;
pub(crate) mod operations;
