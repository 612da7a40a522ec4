//! What exists only for earlier releases: the forms in which their nodes send and expect state.

pub(crate) mod cache_pages;
pub(crate) mod grant;
pub(crate) mod health;
