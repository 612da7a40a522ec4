//! Health checks of the cluster, and test logins that show why a client is denied.

mod addresses;
pub(crate) mod backends;
mod brokers;
mod certificates;
mod client_ids;
mod clones;
mod cold_start;
pub(crate) mod denials;
pub(crate) mod denied_topics;
pub(crate) mod findings;
mod group_order;
pub(crate) mod links;
mod login_table;
pub(crate) mod login_test;
pub(crate) mod nodes;
mod open_services;
mod quarantines;
mod quorum;
mod refused_keys;
mod resources;
mod stored_rules;
mod tasks;
mod tenant_topics;
