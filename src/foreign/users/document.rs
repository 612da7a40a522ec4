//! The JSON documents of other programs. They are read as a whole, because rules can come before or after the users.

use std::collections::HashMap;
use std::io::BufRead;

use portcullis_model::text::{MAX_SETTINGS_BYTES, lines, parse_json, read_limited};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::entry::ForeignEntry;
use super::error::ForeignFileError;

/// The limit for a file that is read at once. Such a file holds about a million users.
pub(crate) const MAX_DOCUMENT_BYTES: usize = 256 << 20;

/// The members of a JSON object, parsed on demand. No error quotes them.
pub(super) struct JsonDocument<'a> {
    /// The name of its format.
    format: &'static str,
    members: HashMap<String, &'a RawValue>,
}

pub(super) fn read_document<E: From<ForeignFileError>>(
    format: &'static str,
    file: &mut dyn BufRead,
    limit: usize,
    read: impl FnOnce(&JsonDocument<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let bytes = read_limited(file, limit).map_err(ForeignFileError::from)?;
    let without_comments;
    let members = match serde_json::from_slice(&bytes) {
        Ok(members) => members,
        // This parser needs many times the memory, and only small files are edited by hand.
        Err(_) if bytes.len() <= MAX_SETTINGS_BYTES => {
            let text = String::from_utf8_lossy(&bytes);
            let outside_fence = lines(&text).map(|line| if line.starts_with("```") { "" } else { line });
            let value = parse_json(&outside_fence.collect::<Vec<_>>().join("\n"));
            without_comments = value.map_err(|error| invalid(format, &error.to_string()))?.to_string();
            serde_json::from_str(&without_comments).map_err(|_| invalid(format, "is not a JSON object"))?
        }
        Err(error) => {
            let why = format!(
                "is no valid JSON object at line {} column {}",
                error.line(),
                error.column()
            );
            return Err(invalid(format, &why).into());
        }
    };
    read(&JsonDocument { format, members })
}

fn invalid(format: &str, why: &str) -> ForeignFileError {
    ForeignFileError::new(format!("looks like the {format}, but {why}"))
}

impl<'a> JsonDocument<'a> {
    pub(super) fn has(&self, key: &str) -> bool {
        self.members.contains_key(key)
    }

    /// A member whose key can have any letter case, or the default.
    pub(super) fn get_ignoring_case<T: Deserialize<'a> + Default>(&self, key: &str) -> Result<T, ForeignFileError> {
        let mut spellings = self.members.keys().filter(|own| own.eq_ignore_ascii_case(key));
        let Some(spelling) = spellings.next() else {
            return Ok(T::default());
        };
        if spellings.next().is_some() {
            return Err(self.invalid(&format!("has `{key}` in two spellings: remove one")));
        }
        self.get(spelling)
    }

    /// A member, or the default if it is missing or null.
    pub(super) fn get<T: Deserialize<'a> + Default>(&self, key: &str) -> Result<T, ForeignFileError> {
        let Some(&member) = self.members.get(key) else {
            return Ok(T::default());
        };
        let value = serde_json::from_str::<Option<T>>(member.get());
        let why = |_| self.invalid(&format!("a field of its `{key}` is missing or has another type"));
        value.map(Option::unwrap_or_default).map_err(why)
    }

    /// The items of a list. Each is parsed alone, so that one malformed user does not end the import.
    pub(super) fn list(&self, key: &str) -> Result<Vec<&'a RawValue>, ForeignFileError> {
        self.get(key)
    }

    pub(super) fn invalid(&self, why: &str) -> ForeignFileError {
        invalid(self.format, why)
    }
}

/// A user with a field that is missing or of another type.
pub(super) struct MalformedUser {
    /// The name is empty if it cannot be read either.
    pub(super) name: String,
}

impl MalformedUser {
    pub(super) fn refusal(self, number: u64) -> ForeignEntry {
        ForeignEntry::Refused {
            line: number,
            user_id: self.name,
            why: "has a field that is missing or of another type".to_owned(),
        }
    }
}

/// Parses a user, whose name has one of these keys.
pub(super) fn parse_user<'a, T: Deserialize<'a>>(item: &'a RawValue, name_keys: &[&str]) -> Result<T, MalformedUser> {
    serde_json::from_str(item.get()).map_err(|_| {
        let fields: Value = serde_json::from_str(item.get()).unwrap_or_default();
        let name = name_keys.iter().find_map(|key| fields.get(*key)?.as_str());
        MalformedUser {
            name: name.unwrap_or_default().to_owned(),
        }
    })
}
