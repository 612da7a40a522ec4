//! The records of API keys, accounts and their ways to sign in.

pub(crate) mod records;
pub(crate) mod second_factor;
pub(crate) mod seen_by;
pub(crate) mod sign_in;
