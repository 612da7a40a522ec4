//! Validates the rows of a file and turns them into users. The same rules hold for every format.

use std::collections::hash_map::RandomState;
use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher as _;

use serde::Deserialize;
use serde_json::Value;

use super::options::{ImportOptions, PasswordType};
use crate::admin::error::AdminError;
use crate::admin::rules::{check_rules, rule_bytes};
use crate::admin::users::create::check_attributes;
use crate::admin::users::names::stored_name;
use crate::admin::users::passwords::{CheckedPassword, NewPassword};
use crate::auth::{AclRule, PasswordRecord, Secret, Timestamp};
use crate::backends::read_rules;
use crate::fields::Violation;
use crate::hash::{Algorithm, names_algorithm};
use crate::store::NewUser;
use crate::wire::pb::v1::BadRow;

/// Characters of a name or a reason in a [`BadRow`].
const MAX_SHOWN: usize = 256;
/// Bytes of a stored user with its name. The store takes a little more.
const MAX_USER_BYTES: usize = 15 << 10;
/// Estimated size of the hash of a plain password.
const HASH_BYTES: usize = 192;
/// Users that are remembered to find duplicates. They take about 150 MB.
const MAX_REMEMBERED_USERS: usize = 5_000_000;
/// The last millisecond of the year 9999. Later times cannot be written as a date.
const MAX_TIME: u64 = 253_402_300_799_999;

/// A digest and salt as EMQX writes them, to find out whether an algorithm accepts such pairs.
const SAMPLE_HASH: &str = "b6c743545a7817ae8c8f624371d5f5f0373234bb0ff36b8ffbf19bce0e06ab75";
const SAMPLE_SALT: &str = "de1024f462fb83910fd13151bd4bd235";

/// The columns of a CSV file and the fields of a JSON object.
pub(super) const COLUMNS: [&str; 13] = [
    "user_id",
    "password_hash",
    "salt",
    "iterations",
    "stored_key",
    "server_key",
    "password",
    "is_superuser",
    "disabled",
    "expires_at",
    "attributes",
    "acl",
    "namespace",
];

/// A row as it is in the file. The cells of CSV are text; JSON can have any type.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct FileRow {
    user_id: Value,
    password_hash: Value,
    salt: Value,
    iterations: Value,
    stored_key: Value,
    server_key: Value,
    password: Value,
    is_superuser: Value,
    disabled: Value,
    expires_at: Value,
    attributes: Value,
    acl: Value,
    /// EMQX has namespaces, Portcullis does not.
    namespace: Value,
}

/// A valid row.
pub(super) struct ImportedUser {
    pub(super) user_id: String,
    /// Has an empty password record while `plain_password` is set.
    pub(super) record: NewUser,
    /// Still has to be hashed.
    pub(super) plain_password: Option<Secret>,
    pub(super) earlier: Option<EarlierRow>,
}

/// An earlier row of the file for the same user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EarlierRow {
    pub(super) line: u64,
    /// Both rows store the same.
    pub(super) is_equal: bool,
}

impl ImportedUser {
    /// Bytes that it takes in a Raft entry, about.
    pub(super) fn size(&self) -> usize {
        let password = match &self.plain_password {
            Some(_) => HASH_BYTES,
            None => self.record.password.expose().len(),
        };
        let attributes = self
            .record
            .attributes
            .iter()
            .map(|(name, value)| name.len() + value.len() + 6);
        self.user_id.len() + password + attributes.sum::<usize>() + rule_bytes(&self.record.acl)
    }
}

/// Validates the rows of one file, and finds the users that have several.
pub(super) struct RowChecker {
    password_type: PasswordType,
    algorithm: Algorithm,
    /// The first refused hash means that the whole file was made by another algorithm.
    expects_other_hashes: bool,
    /// Line and content of the last row of each user, by hashes: the names would take too much memory.
    seen: HashMap<u64, (u32, u32)>,
    hasher: RandomState,
}

impl RowChecker {
    pub(super) fn new(options: &ImportOptions, algorithm: Algorithm) -> Self {
        Self {
            password_type: options.password_type,
            // A SCRAM authenticator accepts no other hashes, so another algorithm would not help.
            expects_other_hashes: options.algorithm.is_empty()
                && options.skip_rows == 0
                && !algorithm.is_scram()
                && algorithm.import(SAMPLE_HASH, SAMPLE_SALT).is_err(),
            algorithm,
            seen: HashMap::new(),
            hasher: RandomState::new(),
        }
    }

    /// Whether so many users are remembered that further duplicates are not found.
    pub(super) fn is_full(&self) -> bool {
        self.seen.len() >= MAX_REMEMBERED_USERS
    }

    /// Validates a row. The outer error ends the import.
    pub(super) fn check(&mut self, line: u64, row: FileRow) -> Result<Result<ImportedUser, BadRow>, AdminError> {
        let mut faults = Vec::new();
        let name = take("user_id", text(row.user_id), &mut faults).unwrap_or_default();
        let user_id = stored_name(&name, self.algorithm.is_scram()).map(String::from);
        if let (Err(why), true) = (&user_id, faults.is_empty()) {
            faults.push(Violation::new("user_id", why));
        }
        let mut secret = |column, value| take(column, text(value), &mut faults).map(Secret::new);
        let password = match self.password_type {
            PasswordType::Plain => NewPassword {
                password: secret("password", row.password),
                ..NewPassword::default()
            },
            PasswordType::Hash => NewPassword {
                password_hash: secret("password_hash", row.password_hash),
                stored_key: secret("stored_key", row.stored_key),
                server_key: secret("server_key", row.server_key),
                salt: take("salt", text(row.salt), &mut faults).unwrap_or_default(),
                iterations: take("iterations", number(row.iterations), &mut faults),
                ..NewPassword::default()
            },
        };
        let is_superuser = take("is_superuser", flag(row.is_superuser), &mut faults);
        let disabled = take("disabled", flag(row.disabled), &mut faults);
        let expires_at = take("expires_at", time(row.expires_at), &mut faults);
        let attributes = take("attributes", attributes(row.attributes), &mut faults);
        faults.extend(check_attributes(&attributes));
        let acl = take("acl", rules(row.acl), &mut faults);
        faults.extend(check_rules(&acl));
        if text(row.namespace) != Ok(None) {
            faults.push(Violation::new("namespace", "is not supported: it must be empty"));
        }
        if !faults.is_empty() {
            return Ok(Err(bad_row(line, &name, &faults)));
        }
        let (password, plain_password) = match self.check_password(&password)? {
            Ok(CheckedPassword::Record(record)) => (record, None),
            Ok(CheckedPassword::Plain(password, _)) => (PasswordRecord::new(""), Some(password)),
            Err(faults) => return Ok(Err(bad_row(line, &name, &faults))),
        };
        let mut user = ImportedUser {
            user_id: user_id.unwrap_or_default(),
            record: NewUser {
                password,
                is_superuser,
                disabled,
                expires_at,
                attributes,
                acl,
            },
            plain_password,
            earlier: None,
        };
        // The store would refuse the whole batch.
        if user.size() > MAX_USER_BYTES {
            let why = format!("makes a user of more than {MAX_USER_BYTES} bytes");
            return Ok(Err(bad_row(line, &name, &[Violation::new("", why)])));
        }
        user.earlier = self.remember(line, &user);
        Ok(Ok(user))
    }

    /// Checks a password. The outer error ends the import.
    fn check_password(
        &mut self,
        password: &NewPassword,
    ) -> Result<Result<CheckedPassword, Vec<Violation>>, AdminError> {
        let column = match self.password_type {
            PasswordType::Plain => "password",
            PasswordType::Hash => "password_hash",
        };
        if password.is_missing() {
            return Ok(Err(vec![Violation::new(column, "is missing")]));
        }
        let checked = password.check(&self.algorithm);
        let names_no_algorithm = |hash: &Secret| !names_algorithm(&String::from_utf8_lossy(hash.expose()));
        if checked.is_err()
            && self.expects_other_hashes
            && password.password_hash.as_ref().is_some_and(names_no_algorithm)
        {
            let why = "the authenticator's algorithm does not accept the hashes of this file: \
                       name the algorithm that made them, for example `sha256`";
            return Err(AdminError::invalid("algorithm", why));
        }
        self.expects_other_hashes = false;
        let in_column =
            |Violation { field, why }| Violation::new(field.strip_prefix("password.").unwrap_or(column), why);
        Ok(checked.map_err(|faults| faults.into_iter().map(in_column).collect()))
    }

    /// Remembers the row, and returns the one before it for the same user.
    fn remember(&mut self, line: u64, user: &ImportedUser) -> Option<EarlierRow> {
        let name = self.hasher.hash_one(&user.user_id);
        if self.is_full() && !self.seen.contains_key(&name) {
            return None;
        }
        let content = match &user.plain_password {
            // Every hash of a plain password has its own salt.
            Some(_) => line,
            None => {
                let record = &user.record;
                let flags = (record.is_superuser, record.disabled, record.expires_at);
                self.hasher
                    .hash_one((record.password.expose(), flags, &record.attributes, &record.acl))
            }
        };
        // A file has less than 2³² lines.
        let earlier = self.seen.insert(name, (line as u32, content as u32));
        earlier.map(|(line, earlier)| EarlierRow {
            line: line.into(),
            is_equal: earlier == content as u32,
        })
    }
}

/// The value of a column, or the default and a violation.
fn take<T: Default>(column: &str, value: Result<T, &'static str>, faults: &mut Vec<Violation>) -> T {
    value.unwrap_or_else(|why| {
        faults.push(Violation::new(column, why));
        T::default()
    })
}

/// Reports the column of the first violation, and the reasons of all.
pub(super) fn bad_row(line: u64, user_id: &str, faults: &[Violation]) -> BadRow {
    let column = faults
        .first()
        .and_then(|first| first.field.split('.').next())
        .unwrap_or_default();
    let reason = |Violation { field, why }: &Violation| match field.strip_prefix(column) {
        Some("") => why.clone(),
        Some(inner) if inner.starts_with('.') => format!("`{}` {why}", inner.trim_start_matches('.')),
        _ => format!("`{field}` {why}"),
    };
    let reasons: Vec<_> = faults.iter().map(reason).collect();
    let shown = |text: &str| text.chars().take(MAX_SHOWN).collect();
    BadRow {
        line,
        column: column.to_owned(),
        user_id: shown(user_id),
        reason: shown(&reasons.join("; ")),
    }
}

/// Empty text and `null` mean that there is no value.
fn text(value: Value) -> Result<Option<String>, &'static str> {
    match value {
        Value::Null => Ok(None),
        Value::String(text) => Ok(Some(text).filter(|text| !text.is_empty())),
        _ => Err("must be text"),
    }
}

/// A scalar as text, for the columns that JSON files have as numbers or as text.
fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::Null => Some(String::new()),
        Value::Bool(flag) => Some(flag.to_string()),
        Value::Number(number) => Some(number.to_string()),
        Value::String(text) => Some(text.trim().to_owned()),
        Value::Array(_) | Value::Object(_) => None,
    }
}

fn flag(value: Value) -> Result<bool, &'static str> {
    match scalar(&value).map(|text| text.to_ascii_lowercase()).as_deref() {
        Some("true" | "1") => Ok(true),
        Some("false" | "0" | "") => Ok(false),
        _ => Err("must be true, false, 1, 0 or empty"),
    }
}

fn number(value: Value) -> Result<Option<u32>, &'static str> {
    match scalar(&value) {
        Some(text) if text.is_empty() => Ok(None),
        text => text
            .and_then(|text| text.parse().ok())
            .map(Some)
            .ok_or("must be a whole number or empty"),
    }
}

fn time(value: Value) -> Result<Option<Timestamp>, &'static str> {
    let text = scalar(&value);
    if text.as_deref() == Some("") {
        return Ok(None);
    }
    let millis = text.and_then(|text| match text.parse::<u64>() {
        Ok(millis) => Some(millis),
        Err(_) => u64::try_from(text.parse::<jiff::Timestamp>().ok()?.as_millisecond()).ok(),
    });
    millis
        .filter(|millis| *millis <= MAX_TIME)
        .map(|millis| Some(Timestamp(millis)))
        .ok_or("must be a time such as 2030-01-31T00:00:00Z, milliseconds since 1970, or empty")
}

/// An object in JSON, its text in CSV.
fn attributes(value: Value) -> Result<BTreeMap<String, String>, &'static str> {
    let read = match value {
        Value::Null => return Ok(BTreeMap::new()),
        Value::String(text) if text.trim().is_empty() => return Ok(BTreeMap::new()),
        Value::String(text) => serde_json::from_str(&text),
        other => serde_json::from_value(other),
    };
    read.map_err(|_| "must be a JSON object whose values are text")
}

/// EMQX's list of rules in JSON, its text in CSV.
fn rules(value: Value) -> Result<Vec<AclRule>, &'static str> {
    match value {
        Value::Null => Ok(Vec::new()),
        Value::String(text) if text.trim().is_empty() => Ok(Vec::new()),
        Value::String(text) => read_rules(&serde_json::from_str(&text).map_err(|_| "must be a JSON list of rules")?),
        other => read_rules(&other),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{COLUMNS, FileRow, Timestamp, attributes, flag, number, time};

    #[test]
    fn every_column_is_a_field_of_a_row() {
        for column in COLUMNS {
            assert!(
                serde_json::from_value::<FileRow>(json!({ (column): "x" })).is_ok(),
                "{column}"
            );
        }
    }

    #[test]
    fn a_flag_is_true_only_as_true_or_1() {
        for value in [json!("true"), json!("TRUE"), json!("1"), json!(1), json!(true)] {
            assert_eq!(flag(value), Ok(true));
        }
        for value in [json!("False"), json!("0"), json!(""), json!(null), json!(0)] {
            assert_eq!(flag(value), Ok(false));
        }
        for value in [json!("yes"), json!("2"), json!("t"), json!([])] {
            assert!(flag(value.clone()).is_err(), "{value}");
        }
    }

    #[test]
    fn a_number_is_whole_or_missing() {
        assert_eq!(
            (number(json!("4096")), number(json!(4096))),
            (Ok(Some(4096)), Ok(Some(4096)))
        );
        assert_eq!((number(json!("")), number(json!(null))), (Ok(None), Ok(None)));
        for value in [
            json!("-1"),
            json!("4e3"),
            json!("4096.0"),
            json!("4294967296"),
            json!(true),
            json!(1.5),
        ] {
            assert!(number(value.clone()).is_err(), "{value}");
        }
    }

    #[test]
    fn a_time_is_a_date_or_milliseconds_or_missing() {
        let expected = Ok(Some(Timestamp(1_700_000_000_123)));
        for value in [
            json!("2023-11-14T22:13:20.123Z"),
            json!("2023-11-15T00:13:20.123+02:00"),
            json!("1700000000123"),
            json!(1_700_000_000_123_u64),
        ] {
            assert_eq!(time(value), expected);
        }
        assert_eq!((time(json!("")), time(json!(null))), (Ok(None), Ok(None)));
        for value in [
            json!("soon"),
            json!("-1"),
            json!("1.5"),
            json!("2023-11-14"),
            json!("1969-12-31T23:59:59Z"),
            json!(true),
            json!(u64::MAX),
        ] {
            assert!(time(value.clone()).is_err(), "{value}");
        }
    }

    #[test]
    fn attributes_are_an_object_of_text_and_are_never_quoted() {
        let read = attributes(json!(r#"{"tenant": "a, b", "role": ""}"#)).unwrap();
        assert_eq!((read.len(), read["tenant"].as_str()), (2, "a, b"));
        assert_eq!(attributes(json!({"tenant": "a"})).unwrap()["tenant"], "a");
        assert!(attributes(json!("")).unwrap().is_empty());
        for value in [json!("{"), json!("[]"), json!({"n": 1}), json!("hunter2")] {
            assert!(!attributes(value).unwrap_err().contains("hunter2"));
        }
    }
}
