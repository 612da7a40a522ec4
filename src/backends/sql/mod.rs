//! What the SQL databases share: settings, the query, and how users and rules are looked up.

mod lookup;
mod names;
mod row;
mod rules;
mod settings;
mod statement;
mod tokens;

pub use self::names::query_around_scalar;

pub(super) use self::lookup::{PreparedStatement, QueryPurpose, SqlDriver, open};
pub(super) use self::names::is_name_column;
pub(super) use self::row::{RowKind, SqlColumn, SqlRows, decimal, integer, server_message, time_literal};
pub(super) use self::rules::RULE_HELP;
pub(super) use self::settings::SqlSettings;
pub(super) use self::tokens::SqlDialect;
