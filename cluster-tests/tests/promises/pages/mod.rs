//! The dashboard without a browser.

pub(crate) mod confirmations;
pub(crate) mod load_balancer;
pub(crate) mod page_access;
pub(crate) mod page_details;
pub(crate) mod permission_pages;
