//! Operators: API keys, accounts, sessions and sign-in.

pub(crate) mod accounts;
pub(crate) mod api_keys;
mod codes;
pub(crate) mod exposed_secrets;
pub(crate) mod invitations;
pub(crate) mod key_holders;
pub(crate) mod key_limits;
mod makers;
pub(crate) mod provider_test;
pub(crate) mod rate_limit;
pub(crate) mod second_factor;
pub(crate) mod sessions;
pub(crate) mod setup;
pub(crate) mod sign_in;
pub(crate) mod sign_in_settings;
pub(crate) mod single_sign_on;
pub(crate) mod tokens;
