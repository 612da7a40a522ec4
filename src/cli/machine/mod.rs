//! The commands that run on the machine of a node, and need no API key.

pub(super) mod config;
pub(super) mod local;
pub(super) mod serve;
