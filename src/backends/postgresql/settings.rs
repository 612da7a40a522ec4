//! Settings of PostgreSQL.

use portcullis_model::fields::{Fields, Violation, required};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::connections::address::ServerAddress;
use crate::settings::expected;
use crate::sql::{SqlDialect, SqlSettings};

/// # PostgreSQL
/// Users in PostgreSQL.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = required(&["server", "username"]))]
#[schemars(extend(
    "x-summary" = "Finds users with a query",
    "x-basic" = ["server", "database", "username", "password", "ssl.enable", "query", "password_hash_algorithm"],
    "x-expects" = expected::account("Columns"),
    "x-initial" = {"query": "SELECT password_hash, salt, is_superuser\nFROM mqtt_user\nWHERE username = ${username}\nLIMIT 1"},
    "examples" = [{
        "server": "pg.internal:5432", "database": "mqtt", "username": "portcullis", "password": "file:postgresql-password",
        "query": "SELECT password_hash, salt, is_superuser FROM mqtt_user WHERE username = ${username} LIMIT 1",
        "password_hash_algorithm": {"name": "sha256", "salt_position": "suffix"},
    }],
))]
pub(crate) struct PostgreSqlSettings {
    /// # Server
    pub(super) server: ServerAddress<5432>,
    /// # User
    /// Read-only access is enough.
    pub(super) username: String,
    #[serde(flatten)]
    pub(super) sql: SqlSettings,
}

impl Fields for PostgreSqlSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        self.sql.check_query(SqlDialect::PostgreSql, violations);
    }
}
