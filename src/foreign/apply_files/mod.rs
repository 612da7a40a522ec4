//! The files of `apply`: their names, their content and their limits. `dump` and `migrate` write them.

mod authenticator;
mod document;
mod limits;
mod lists;
mod names;
mod users;

pub use self::authenticator::AuthenticatorEntry;
pub use self::document::{ApplyFile, FileKey, Forgotten, NamespaceEntry, TenantTopics, rule_lines};
pub use self::limits::{MAX_FIELD_BYTES, MAX_LINE_BYTES, MAX_NAME_BYTES, MAX_REASON_BYTES, is_storable_name};
pub(crate) use self::lists::{BanLine, NameRulesLine, name_key};
pub use self::lists::{Line, ListedName};
pub(crate) use self::names::in_file_name;
pub use self::names::{SETTINGS_FILE, chain_file};
pub(crate) use self::users::UserLine;
