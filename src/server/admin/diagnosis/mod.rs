//! Health checks of the cluster, and test logins that show why a client is denied.

mod addresses;
pub(crate) mod backends;
mod client_ids;
pub(crate) mod denials;
pub(crate) mod denied_topics;
pub(crate) mod findings;
pub(crate) mod login_test;
pub(crate) mod nodes;
mod tasks;
