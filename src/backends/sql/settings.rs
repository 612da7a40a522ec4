//! Settings of databases that are queried with SQL.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::statement::{Dialect, Statement};
use crate::backends::passwords::HashSettings;
use crate::backends::resilience::{LookupTimeout, RemoteSettings};
use crate::backends::secrets::SecretSource;
use crate::backends::ssl::Ssl;
use crate::fields::{KEEPS_SECRETS, Violation, marked, nested, required};

/// The fields that all SQL databases share.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(
    transform = required(&["database", "query"]),
    transform = marked("x-lines", &["query"]),
    transform = marked(KEEPS_SECRETS, &["query", "disable_prepared_statements"]),
)]
pub(in crate::backends) struct SqlSettings {
    /// # Database
    pub(in crate::backends) database: String,
    /// # Password
    pub(in crate::backends) password: SecretSource,
    /// # Query
    /// SELECT with a column `password_hash`. Placeholders such as `${username}` become parameters.
    query: String,
    /// The query, once it is checked.
    #[serde(skip)]
    pub(in crate::backends) statement: Statement,
    /// # No prepared statements
    /// Needed behind PgBouncer in transaction mode.
    pub(in crate::backends) disable_prepared_statements: bool,
    /// # Query timeout
    pub(in crate::backends) query_timeout: LookupTimeout,
    /// # TLS
    #[serde(deserialize_with = "nested")]
    pub(in crate::backends) ssl: Ssl,
    #[serde(flatten)]
    pub(super) hashes: HashSettings,
    #[serde(flatten)]
    pub(super) remote: RemoteSettings,
}

impl SqlSettings {
    pub(in crate::backends) fn check_query(&mut self, dialect: Dialect, violations: &mut Vec<Violation>) {
        match Statement::parse(&self.query, dialect) {
            Ok(statement) => self.statement = statement,
            Err(why) => violations.push(Violation::new("query", why)),
        }
    }

    pub(in crate::backends) fn warnings(&self) -> Vec<String> {
        [self.hashes.warnings(), self.ssl.warnings("ssl", self.ssl.enable)].concat()
    }
}
