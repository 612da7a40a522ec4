//! Users and rules in PostgreSQL.

mod blocking;
mod connection;
mod driver;
mod rules;
mod settings;
mod value;

pub(super) use self::rules::PostgreSqlRuleSettings;
pub(super) use self::settings::PostgreSqlSettings;
