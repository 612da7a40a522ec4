//! Reads the chains: their authenticators, their rules and their status.

pub(super) mod effective;
pub(super) mod list;
pub(super) mod peaks;
pub(super) mod status;
