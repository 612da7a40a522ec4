//! Users in MySQL and MariaDB.

mod driver;
mod settings;
mod tls;
mod value;

pub(super) use self::settings::MySqlSettings;
