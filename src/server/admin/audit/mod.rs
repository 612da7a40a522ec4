//! The audit events of all nodes.

mod events;
pub(crate) mod service;
