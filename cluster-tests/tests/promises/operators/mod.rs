//! API keys, accounts, roles and the audit log.

pub(crate) mod accounts;
pub(crate) mod audit;
pub(crate) mod leavers;
pub(crate) mod openid_providers;
pub(crate) mod roles;
