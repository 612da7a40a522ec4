//! Calls between nodes: who may make them, and who serves them.

pub(crate) mod broadcast;
pub(crate) mod caller;
pub(crate) mod no_services;
pub(crate) mod peer_port;
pub(crate) mod service;
