//! Who has changed what, and the earlier versions of settings.

pub(crate) mod action;
pub(crate) mod changed_values;
pub(crate) mod changes;
