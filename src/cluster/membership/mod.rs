//! How a cluster forms, and how nodes join, move and leave.

pub(crate) mod admission;
pub(crate) mod changes;
pub(crate) mod init;
pub(crate) mod initial_nodes;
pub(crate) mod join;
pub(crate) mod join_address;
pub(crate) mod join_secrets;
pub(crate) mod missed_members;
pub(crate) mod own_member;
pub(crate) mod revocation;
