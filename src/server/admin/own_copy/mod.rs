//! The copy that this cluster has if it is a site, and the commands that begin and end it.

pub(crate) mod follow;
pub(crate) mod service;
pub(crate) mod settings;
pub(crate) mod state;
mod unfollow;
