//! The audit events of all nodes.

mod events;
