//! Who has seen the secret of an API key.

pub(super) mod colleagues;
pub(crate) mod service;
