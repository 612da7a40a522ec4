//! The commands that try logins and topics, list denials, and block clients.

pub(super) mod addresses;
pub(super) mod authorize;
pub(super) mod bans;
pub(super) mod denials;
pub(super) mod login;
pub(super) mod login_result;
