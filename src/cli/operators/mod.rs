//! `portcullis operator`: API keys, accounts and how they sign in.

pub(super) mod account_deletion;
pub(super) mod accounts;
pub(super) mod api_keys;
pub(super) mod setup_token;
pub(super) mod sign_in;
