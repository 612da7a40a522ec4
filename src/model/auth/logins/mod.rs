//! A login: its credentials, its way through a chain, and its result.

pub(super) mod address;
pub(super) mod chain;
pub(super) mod connection;
pub(super) mod deadline;
pub(super) mod login_test;
pub(super) mod name_kind;
pub(super) mod provider;
pub(super) mod reason;
pub(super) mod trace;
