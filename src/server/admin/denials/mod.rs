//! The logins and topics that the nodes have denied lately.

pub(super) mod logins;
pub(super) mod topics;
