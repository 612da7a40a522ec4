//! Lists and deletes the namespaces of tenants.

mod changes;
pub(crate) mod service;
