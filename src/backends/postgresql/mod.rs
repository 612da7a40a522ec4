//! Users in PostgreSQL.

mod connection;
mod driver;
mod settings;
mod value;

pub(super) use self::settings::PostgreSqlSettings;
