//! The pages under *Changes*: who changed what, the versions of an object, and all audit events.

pub(crate) mod lists;
pub(crate) mod recent;
pub(crate) mod versions;
