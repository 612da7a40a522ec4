//! Rules in MySQL.

use portcullis_model::auth::AuthenticatorKey;
use portcullis_model::fields::{Fields, KEEPS_SECRETS, Violation, marked};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::MySqlSettings;
use crate::backend::{BackendSettings, Context, Opened, VersionedSetting};
use crate::settings::expected;
use crate::sources::{RuleFormat, SOURCES_SINCE, SourceSettings, StaleSettings, for_rules};
use crate::sql::{RULE_HELP, SqlDialect};

/// # MySQL rules
/// Rules in a table. They are read once for a client, and cached.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = for_rules(RULE_HELP), transform = marked(KEEPS_SECRETS, &["format"]))]
#[schemars(extend(
    "x-summary" = "Finds rules with a query",
    "x-basic" = ["server", "database", "username", "password", "ssl.enable", "query"],
    "x-expects" = expected::rules("Columns"),
    "x-initial" = {"query": "SELECT permission, action, topic\nFROM mqtt_acl\nWHERE username = ${username}\nORDER BY id"},
    "examples" = [{
        "server": "mysql.internal:3306", "database": "mqtt", "username": "portcullis", "password": "file:mysql-password",
        "query": "SELECT permission, action, topic FROM mqtt_acl WHERE username = ${username} ORDER BY id",
    }],
))]
pub(crate) struct MySqlRuleSettings {
    #[serde(flatten)]
    backend: MySqlSettings,
    /// # Format
    /// The layout of the data. The manual describes that of go-auth.
    format: RuleFormat,
    #[serde(flatten)]
    source: SourceSettings,
    #[serde(flatten)]
    stale: StaleSettings,
}

impl Fields for MySqlRuleSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        self.stale.apply(&mut self.backend.sql.remote, violations);
        self.backend
            .sql
            .check_rule_query(self.format, SqlDialect::MySql, violations);
    }
}

impl BackendSettings for MySqlRuleSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        Box::new(self.backend).open(key, context)
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = self.backend.sql.rule_warnings();
        warnings.extend(self.backend.sql.rule_spelling_warning());
        warnings
    }

    fn since(&self) -> Option<VersionedSetting> {
        Some(SOURCES_SINCE)
    }
}
