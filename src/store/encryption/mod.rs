//! Encrypts the secrets in commands and records.

pub(crate) mod cipher;
pub(crate) mod equal_hashes;
pub(crate) mod secrets;
