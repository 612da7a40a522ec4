//! Lists and deletes the namespaces of tenants.

mod changes;
