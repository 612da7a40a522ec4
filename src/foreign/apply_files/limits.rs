//! The limits above which `apply` refuses a file of users, name rules or bans.

/// The limit for a line of name rules or bans.
pub const MAX_LINE_BYTES: usize = 64 << 10;
/// The limit for a user ID, and for a name that has rules.
pub const MAX_NAME_BYTES: usize = 512;
/// The limit for a user's client ID, a plain password and the value of a ban.
pub const MAX_FIELD_BYTES: usize = 1024;
/// The limit for the reason of a ban.
pub const MAX_REASON_BYTES: usize = 256;

pub fn is_storable_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control)
}
