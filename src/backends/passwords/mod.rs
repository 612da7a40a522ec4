//! Checks passwords against stored hashes, whichever backend has them.

pub(crate) mod check;
pub(crate) mod credential_cache;
pub(crate) mod timing;
