//! Creates, changes and shows the sites of a centre.

pub(super) mod definitions;
pub(crate) mod health;
pub(super) mod overview;
pub(crate) mod service;
