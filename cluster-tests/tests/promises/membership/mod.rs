//! How nodes form a cluster, join it and prove who they are.

pub(crate) mod clones;
pub(crate) mod formation_errors;
pub(crate) mod join;
pub(crate) mod join_address;
pub(crate) mod node_identity;
pub(crate) mod peer_port;
pub(crate) mod revocation;
