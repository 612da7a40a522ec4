//! The columns of a table and the fields of a JSON object, with their names and synonyms.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use portcullis_model::auth::UserField;
use portcullis_model::text::{first_chars, printable};
use serde_json::Value;

use super::sink::FileRow;

/// Characters of a column's name that are compared and shown.
pub(super) const MAX_NAME_CHARS: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Column {
    UserId,
    PasswordHash,
    Salt,
    Iterations,
    StoredKey,
    ServerKey,
    Password,
    IsSuperuser,
    Disabled,
    Enabled,
    ExpiresAt,
    Attributes,
    Acl,
    ClientId,
    Namespace,
    Groups,
    OldHash,
    OverlapEnd,
    LastLogin,
}

/// Each column with its name, and its synonyms as [`simplified`] writes them.
#[rustfmt::skip]
const COLUMNS: [(Column, &str, &[&str]); 19] = [
    (Column::UserId, "user_id", &["userid", "username", "user", "login", "loginname", "clientid", "usename", "rolname", "benutzer", "benutzername"]),
    (Column::Password, "password", &["password", "pass", "passwd", "pwd", "pw", "plainpassword", "passwort", "kennwort"]),
    (Column::PasswordHash, "password_hash", &["passwordhash", "hash", "hashedpassword", "passhash", "pwhash", "pwdhash", "passworddigest", "encryptedpassword", "rolpassword", "certificatesha256"]),
    (Column::Salt, "salt", &["salt", "passwordsalt"]),
    (Column::Iterations, "iterations", &["iterations", "iterationcount"]),
    (Column::StoredKey, "stored_key", &["storedkey"]),
    (Column::ServerKey, "server_key", &["serverkey"]),
    // Not `admin`: an admin of another program need not bypass all permission checks.
    (Column::IsSuperuser, "is_superuser", &["issuperuser", "superuser"]),
    (Column::Disabled, "disabled", &["disabled", "isdisabled", "inactive", "deactivated", "locked", "islocked", "blocked", "isblocked", "banned", "suspended", "gesperrt"]),
    (Column::Enabled, "enabled", &["enabled", "isenabled", "enable", "active", "isactive", "rolcanlogin", "aktiv"]),
    (Column::ExpiresAt, "expires_at", &["expiresat", "expireat", "expires", "expire", "expireson", "expiry", "expirydate", "expiration", "expirationdate", "validuntil", "validto", "rolvaliduntil", "gültigbis"]),
    (Column::Attributes, "attributes", &["attributes", "attrs", "clientattrs"]),
    (Column::Acl, "acl", &["acl", "acls", "rules"]),
    // `clientid` means this column only if another column has the user name.
    (Column::ClientId, "client_id", &[]),
    (Column::Namespace, "namespace", &["namespace"]),
    (Column::Groups, "groups", &["groups"]),
    (Column::OldHash, "old_hash", &["oldhash"]),
    (Column::OverlapEnd, "overlap_end", &["overlapend"]),
    (Column::LastLogin, "last_login", &["lastlogin"]),
];

/// The letters with which the names of columns with passwords begin.
static PASSWORD_INITIALS: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let columns = COLUMNS.iter().filter(|(column, ..)| column.is_password());
    let synonyms = columns.flat_map(|(.., synonyms)| synonyms.iter());
    let initials: BTreeSet<u8> = synonyms.filter_map(|synonym| synonym.bytes().next()).collect();
    initials.into_iter().collect()
});

/// Parts of the names of columns that may restrict a user, or change what a hash means.
const RESTRICTING: &str = "disab enabl activ expir lock bann suspen revok delet archiv status state valid until \
    denied deny allow permi restrict topic acl algo enddate endsat notafter notbefore lifetime terminat mountpoint \
    aktiv sperr ablauf gültig";
/// What templates write after the name of a column. Other text in brackets can change its meaning.
pub(super) const HINTS: [&str; 6] = ["(required)", "(optional)", "(yes/no)", "(y/n)", "(true/false)", "(utc)"];

impl Column {
    pub(super) fn name(self) -> &'static str {
        let found = COLUMNS.iter().find(|(column, ..)| *column == self);
        found.map_or("", |(_, name, _)| name)
    }

    /// The column of a [`simplified`] name.
    pub(super) fn of(name: &str) -> Option<Self> {
        let found = COLUMNS.iter().find(|(.., synonyms)| synonyms.contains(&name));
        found.map(|(column, ..)| *column)
    }

    pub(super) const fn is_password(self) -> bool {
        matches!(self, Self::Password | Self::PasswordHash | Self::StoredKey)
    }

    /// The field of a user that this column states.
    const fn user_field(self) -> Option<UserField> {
        match self {
            Self::Password | Self::PasswordHash | Self::StoredKey | Self::ServerKey => Some(UserField::Password),
            Self::Disabled | Self::Enabled => Some(UserField::Disabled),
            Self::IsSuperuser => Some(UserField::IsSuperuser),
            Self::ExpiresAt => Some(UserField::ExpiresAt),
            Self::Attributes => Some(UserField::Attributes),
            Self::Acl => Some(UserField::Acl),
            Self::ClientId => Some(UserField::ClientId),
            Self::Groups => Some(UserField::Groups),
            Self::OldHash => Some(UserField::OldPassword),
            Self::UserId | Self::Namespace | Self::Salt | Self::Iterations | Self::OverlapEnd | Self::LastLogin => None,
        }
    }

    pub(super) fn set(self, row: &mut FileRow, value: Value) {
        if let Some(field) = self.user_field() {
            row.stated.insert(field);
        }
        let field = match self {
            Self::UserId => &mut row.user_id,
            Self::PasswordHash => &mut row.password_hash,
            Self::Salt => &mut row.salt,
            Self::Iterations => &mut row.iterations,
            Self::StoredKey => &mut row.stored_key,
            Self::ServerKey => &mut row.server_key,
            Self::Password => &mut row.password,
            Self::IsSuperuser => &mut row.is_superuser,
            Self::Disabled if row.disabled.is_null() => &mut row.disabled,
            Self::Disabled => return row.also_disabled.push(value),
            Self::Enabled => return row.enabled.push(value),
            Self::ExpiresAt => &mut row.expires_at,
            Self::Attributes => &mut row.attributes,
            Self::Acl => &mut row.acl,
            Self::ClientId => &mut row.client_id,
            Self::Namespace => &mut row.namespace,
            Self::Groups => {
                // Several columns can have groups.
                if let (Value::String(earlier), Value::String(more)) = (&mut row.groups, &value) {
                    earlier.extend([",", more]);
                    return;
                }
                &mut row.groups
            }
            Self::OldHash => &mut row.old_hash,
            Self::OverlapEnd => &mut row.overlap_end,
            Self::LastLogin => &mut row.last_login,
        };
        *field = value;
    }
}

/// A name in lower case, without spaces and the marks that only separate or decorate its words.
pub(super) fn simplified(name: &str) -> String {
    let is_kept = |letter: &char| !letter.is_whitespace() && !"_-.*?`\u{feff}\u{200b}".contains(*letter);
    // A byte order mark that a program has read as Windows-1252, and saved again.
    let letters = name
        .trim_start_matches("ï»¿")
        .chars()
        .take(MAX_NAME_CHARS)
        .filter(is_kept);
    let mut simple: String = letters.flat_map(char::to_lowercase).collect();
    if let Some(bare) = HINTS.iter().find_map(|hint| simple.strip_suffix(*hint)) {
        simple.truncate(bare.len());
    }
    simple
}

/// Whether a cell is the name of a column with passwords. An import asks this of every cell.
pub(super) fn names_password_column(cell: &str) -> bool {
    // Most cells are ruled out without an allocation.
    let mut letters = cell.trim_start_matches([' ', '\u{feff}']).bytes();
    let has_initial = letters
        .next()
        .is_some_and(|first| PASSWORD_INITIALS.contains(&first.to_ascii_lowercase()));
    if !has_initial {
        return false;
    }
    // Only `certificate_sha256` has digits.
    let mut digits = letters.filter(u8::is_ascii_digit).peekable();
    if digits.peek().is_some() && !digits.eq(*b"256") {
        return false;
    }
    Column::of(&simplified(cell)).is_some_and(Column::is_password)
}

pub(super) fn may_restrict(simple: &str) -> bool {
    RESTRICTING.split(' ').any(|part| simple.contains(part))
}

/// A name from the file, for a message.
pub fn shown(name: &str) -> String {
    let name = first_chars(&printable(name.trim()), MAX_NAME_CHARS);
    format!("`{name}`")
}
