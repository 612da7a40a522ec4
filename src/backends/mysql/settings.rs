//! Settings of MySQL and MariaDB.

use portcullis_model::fields::{Fields, Violation, required};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::connections::address::ServerAddress;
use crate::settings::expected;
use crate::sql::{SqlDialect, SqlSettings};

/// # MySQL
/// Users in MySQL or MariaDB.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = required(&["server"]))]
#[schemars(extend(
    "x-summary" = "Finds users with a query",
    "x-basic" = ["server", "database", "username", "password", "ssl.enable", "query", "password_hash_algorithm"],
    "x-expects" = expected::account("Columns"),
    "x-initial" = {"query": "SELECT password_hash, salt, is_superuser\nFROM mqtt_user\nWHERE username = ${username}\nLIMIT 1"},
    "examples" = [{
        "server": "mysql.internal:3306", "database": "mqtt", "username": "portcullis", "password": "file:mysql-password",
        "query": "SELECT password_hash, salt, is_superuser FROM mqtt_user WHERE username = ${username} LIMIT 1",
        "password_hash_algorithm": {"name": "sha256", "salt_position": "suffix"},
    }],
))]
pub(crate) struct MySqlSettings {
    /// # Server
    pub(super) server: ServerAddress<3306>,
    /// # User
    /// Read-only access is enough.
    pub(super) username: String,
    #[serde(flatten)]
    pub(super) sql: SqlSettings,
}

impl Default for MySqlSettings {
    fn default() -> Self {
        Self {
            server: ServerAddress::default(),
            username: "root".to_owned(),
            sql: SqlSettings::default(),
        }
    }
}

impl Fields for MySqlSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        self.sql.check_query(SqlDialect::MySql, violations);
    }
}
