//! Reads the chains: their authenticators, their rules and their status.

pub(super) mod effective;
pub(super) mod list;
pub(super) mod peaks;
pub(crate) mod service;
pub(super) mod status;
