//! The secrets that a cluster stores.

pub(crate) mod secrets_at_rest;
pub(crate) mod stored_secrets;
