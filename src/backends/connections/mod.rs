//! How a node reaches a backend: addresses, TLS, pools and allowed hosts.

pub(crate) mod address;
pub(crate) mod discovery;
pub(crate) mod egress;
pub(crate) mod pool;
pub(crate) mod ssl;
