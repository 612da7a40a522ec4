//! Who has changed what, and the earlier versions of settings.
//!
//! Users and rule sets have no versions, so the record of a change holds their old and new values (`changed_values.rs`).

pub(crate) mod action;
pub(crate) mod changed_values;
pub(crate) mod changes;
