//! What exists only for earlier releases: how they identify a client, and how they copy their state.

pub(crate) mod copies;
pub(crate) mod permissions;
