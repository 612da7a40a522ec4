//! The recorded changes and the versions of objects, as people read them.

pub(super) mod changes;
pub(super) mod differences;
pub(crate) mod service;
