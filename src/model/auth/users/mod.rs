//! Built-in users: their fields, their passwords and their owners.

pub(super) mod merge;
pub(super) mod namespace;
pub(super) mod owner;
pub(super) mod password_record;
pub(super) mod user;
pub(super) mod user_fields;
pub(super) mod user_history;
