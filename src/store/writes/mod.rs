//! What surrounds a command: its entry, its author, its request ID and its reply.

pub(crate) mod actor;
pub(crate) mod entry;
pub(crate) mod lost_revisions;
pub(crate) mod reply;
pub(crate) mod requests;
pub(crate) mod restrictions;
pub(crate) mod typed_reply;
pub(crate) mod write_response;
