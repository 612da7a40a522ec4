//! Confirms that a change is in force on each node and site.

pub(super) mod nodes;
pub(crate) mod service;
mod sites;
