//! The sites of a centre, and what a site shows about its own copy.

pub(crate) mod deletion;
pub(crate) mod details;
pub(crate) mod editor;
pub(crate) mod list;
pub(crate) mod machines;
pub(crate) mod own_copy;
pub(crate) mod restore;
pub(crate) mod token;
