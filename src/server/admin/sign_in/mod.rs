//! How people sign in to the dashboard: passwords, second factors, single sign-on, invitations and sessions.

mod codes;
pub(super) mod invitations;
pub(super) mod passwords;
pub(super) mod provider_test;
pub(super) mod rate_limit;
pub(super) mod second_factor;
pub(crate) mod service;
pub(super) mod sessions;
mod setup;
pub(super) mod sign_in_settings;
pub(super) mod single_sign_on;
