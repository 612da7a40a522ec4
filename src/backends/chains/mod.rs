//! The authenticators that run on this node, in their chains.

pub(crate) mod draft;
pub(crate) mod failures;
pub(crate) mod instance;
pub(crate) mod reconcile;
pub(crate) mod site;
pub(crate) mod tenants;
