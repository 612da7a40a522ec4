//! Users and rules in MySQL and MariaDB.

mod driver;
mod rules;
mod settings;
mod tls;
mod value;

pub(super) use self::rules::MySqlRuleSettings;
pub(super) use self::settings::MySqlSettings;
