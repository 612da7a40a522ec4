//! Builds the request for a backend, and reads the user that it returns.

pub(crate) mod access_value;
pub(crate) mod account;
pub(crate) mod acl;
pub(crate) mod groups;
pub(crate) mod json;
pub(crate) mod remote;
pub(crate) mod spelling;
pub(crate) mod template;
