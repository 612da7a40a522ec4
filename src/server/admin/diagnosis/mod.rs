//! Health checks of the cluster, and test logins that show why a client is denied.

mod addresses;
pub(super) mod backends;
mod brokers;
mod certificates;
mod client_ids;
mod clones;
mod cold_start;
pub(super) mod findings;
mod group_order;
pub(super) mod links;
mod login_table;
pub(super) mod login_test;
pub(super) mod nodes;
mod open_services;
mod quarantines;
mod quorum;
mod refused_keys;
mod resources;
pub(crate) mod service;
pub(super) mod status;
mod stored_rules;
mod tasks;
mod tenant_topics;
