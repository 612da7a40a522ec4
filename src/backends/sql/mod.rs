//! What the SQL databases share: settings, the query, and how users are looked up.

mod lookup;
mod names;
mod row;
mod settings;
mod statement;
mod tokens;

pub(super) use self::lookup::{PreparedStatement, QueryPurpose, SqlDriver, open};
pub(super) use self::names::is_name_column;
pub(super) use self::row::{SqlColumn, SqlRows, decimal, integer, read_row, server_message, time_literal};
pub(super) use self::settings::SqlSettings;
pub(super) use self::tokens::SqlDialect;
