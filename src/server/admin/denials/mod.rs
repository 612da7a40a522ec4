//! The logins and topics that the nodes have denied lately.

pub(super) mod logins;
pub(crate) mod service;
pub(super) mod topics;
