//! Converts rows, numbers and errors of SQL databases.

use jiff::civil::DateTime;
use portcullis_model::auth::{GROUPS_ATTRIBUTE, ProviderError};
use serde_json::{Map, Value};

use super::names::is_name_column;
use super::rules::{check_rule_columns, read_rule_row};
use crate::connections::pool::QueryError;
use crate::lookups::account::{FIELDS, PASSWORD_FIELDS, bad_response};
use crate::sources::{self, RuleFormat};

/// Further rows are read and discarded up to this number, so that the connection can be used again.
const MAX_ROWS: usize = 16;

/// What the rows of a query are.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum RowKind {
    #[default]
    Account,
    Rule(RuleFormat),
}

impl RowKind {
    pub(crate) fn read<'r>(
        self,
        columns: impl Iterator<Item = (&'r str, impl FnOnce() -> Result<Value, String>)>,
    ) -> Result<Map<String, Value>, ProviderError> {
        match self {
            Self::Account => read_row(columns),
            Self::Rule(format) => read_rule_row(format, columns),
        }
    }

    pub(super) fn check_columns(self, columns: &[SqlColumn]) -> Result<(), QueryError> {
        match self {
            Self::Account => check_columns(columns),
            Self::Rule(format) => check_rule_columns(format, columns),
        }
    }
}

/// Result of a query.
#[derive(Default)]
pub(crate) struct SqlRows {
    /// The first row of an account, or why it cannot be read.
    pub(super) first: Option<Result<Map<String, Value>, ProviderError>>,
    /// Each row of a rule, or why it cannot be read.
    pub(super) all: Vec<Result<Map<String, Value>, ProviderError>>,
    pub(super) count: usize,
    /// Whether the connection has unread rows.
    pub(crate) has_more: bool,
    /// A probe gets the columns of its result, if the driver knows them.
    pub(crate) columns: Vec<SqlColumn>,
}

/// A column of a result.
#[derive(Clone)]
pub(crate) struct SqlColumn {
    pub(crate) name: String,
    /// The name of its type, if no value of that type can be read.
    pub(crate) unreadable_type: Option<String>,
}

impl SqlRows {
    /// Adds a row. Returns whether the next one should be read.
    pub(crate) fn add(
        &mut self,
        kind: RowKind,
        read: impl FnOnce() -> Result<Map<String, Value>, ProviderError>,
    ) -> bool {
        self.count += 1;
        match kind {
            RowKind::Account => {
                self.first.get_or_insert_with(read);
                self.has_more = self.count == MAX_ROWS;
            }
            RowKind::Rule(_) => {
                self.all.push(read());
                self.has_more = self.count > sources::MAX_ROWS;
            }
        }
        !self.has_more
    }
}

/// Reads the columns of an account and its names. A driver converts a value only if it is needed, or says why it cannot.
fn read_row<'r>(
    columns: impl Iterator<Item = (&'r str, impl FnOnce() -> Result<Value, String>)>,
) -> Result<Map<String, Value>, ProviderError> {
    let mut row = Map::new();
    for (name, convert) in columns {
        if is_name_column(name) {
            row.entry(name).or_insert_with(|| convert().unwrap_or_default());
        } else if name == GROUPS_ATTRIBUTE {
            // Release 0.3.0 has ignored this column, so a type that cannot be read must not fail the logins of a stored query.
            row.insert(name.to_owned(), convert().unwrap_or(Value::Object(Map::new())));
        } else if FIELDS.contains(&name) {
            let value = convert().map_err(|why| bad_response(format!("the column `{name}` {why}")))?;
            if row.insert(name.to_owned(), value).is_some() {
                return Err(bad_response(format!("the query has two columns `{name}`")));
            }
        }
    }
    Ok(row)
}

/// Fails if no row with these columns can be an account.
fn check_columns(columns: &[SqlColumn]) -> Result<(), QueryError> {
    let row = read_row(columns.iter().map(|column| {
        let check = || match &column.unreadable_type {
            Some(kind) => Err(format!(
                "has the type `{kind}`, which cannot be read: cast it in the query"
            )),
            None => Ok(Value::Null),
        };
        (column.name.as_str(), check)
    }));
    check_password_column(&row.map_err(QueryError::Failed)?)
}

pub(super) fn check_password_column(row: &Map<String, Value>) -> Result<(), QueryError> {
    if PASSWORD_FIELDS.iter().any(|name| row.contains_key(*name)) {
        return Ok(());
    }
    Err(QueryError::bad_response(
        "the query has no column `password_hash` or `password`",
    ))
}

/// The message of a server, unless it may contain the values of a client.
pub(crate) fn server_message(sql_state: &str, message: &str, values: &[String]) -> String {
    // Values in messages can be shortened or escaped, so messages about data are hidden completely.
    let is_about_data = sql_state.starts_with("22") || sql_state.starts_with("23");
    let has_value = values
        .iter()
        .any(|value| !value.is_empty() && message.contains(value.as_str()));
    if has_value || is_about_data {
        format!("the query failed with SQLSTATE {sql_state}; the message is hidden, because it may contain client data")
    } else {
        format!("{message} (SQLSTATE {sql_state})")
    }
}

/// Reads an integer.
pub(crate) fn integer(text: &str) -> Option<Value> {
    let signed = text.parse::<i64>().ok().map(Value::from);
    signed.or_else(|| text.parse::<u64>().ok().map(Value::from))
}

/// Whole decimal numbers become integers, if they are not too long. Others stay text.
pub(crate) fn decimal(text: &str) -> Value {
    let text = match text.split_once('.') {
        Some((whole, fraction)) if fraction.bytes().all(|digit| digit == b'0') => whole,
        _ => text,
    };
    integer(text).unwrap_or_else(|| Value::from(text))
}

/// Reads a date or a time without a zone. Drivers convert such columns to text.
pub(super) fn local_time(value: &Value) -> Option<DateTime> {
    let text = value.as_str().filter(|text| text.contains('-'))?;
    let time = text.parse().ok()?;
    let has_zone = text.parse::<jiff::Timestamp>().is_ok();
    if has_zone {
        return None;
    }
    Some(time)
}

/// A time in quotes, as all SQL databases read it.
pub(crate) fn time_literal(time: DateTime) -> String {
    time.strftime("'%Y-%m-%d %H:%M:%S'").to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, json};

    use super::{SqlRows, decimal, server_message};

    #[test]
    fn server_messages_with_client_data_are_hidden() {
        let values = [String::new(), "s3cret".to_owned()];
        let shown = server_message("42P01", "relation \"users\" does not exist", &values);
        assert!(shown.contains("relation") && shown.contains("42P01"));
        for (code, message) in [
            ("42P01", "relation \"s3cret\" does not exist"),
            ("22P02", "invalid input \"s3cr…\""),
        ] {
            let hidden = server_message(code, message, &values);
            assert!(hidden.contains(code) && !hidden.contains("s3cr"), "{hidden}");
        }
    }

    #[test]
    fn whole_numbers_become_integers() {
        for (text, expected) in [
            ("7", json!(7)),
            ("-7.00", json!(-7)),
            ("18446744073709551615", json!(u64::MAX)),
            ("1.5", json!("1.5")),
            ("100000000000000000000.0", json!("100000000000000000000")),
        ] {
            assert_eq!(decimal(text), expected);
        }
    }

    #[test]
    fn a_connection_with_many_rows_is_not_read_to_the_end() {
        let mut rows = SqlRows::default();
        while rows.add(super::RowKind::Account, || Ok(Map::new())) {
            assert!(!rows.has_more);
        }
        assert_eq!((rows.count, rows.has_more), (16, true));
    }
}
