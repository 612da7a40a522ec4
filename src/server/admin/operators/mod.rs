//! Operators: API keys, accounts, sessions and sign-in.

pub(super) mod accounts;
pub(super) mod api_keys;
pub(super) mod exposed_secrets;
pub(super) mod key_holders;
pub(super) mod key_limits;
mod makers;
pub(crate) mod service;
