//! Rules for topics, bans and revocations.

pub(crate) mod authorization;
pub(crate) mod explanations;
pub(crate) mod large_settings;
pub(crate) mod revoked_clients;
