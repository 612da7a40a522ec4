//! Built-in users and their namespaces.

pub(crate) mod fleets;
pub(crate) mod namespaces;
pub(crate) mod scram_users;
pub(crate) mod tenants;
pub(crate) mod user_status;
pub(crate) mod users;
