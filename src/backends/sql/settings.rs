//! Settings of databases that are queried with SQL.

use portcullis_model::fields::{KEEPS_SECRETS, Violation, marked, nested, required, section};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::RowKind;
use super::names::NameColumns;
use super::rules::ACC;
use super::statement::SqlStatement;
use super::tokens::SqlDialect;
use crate::connections::ssl::Ssl;
use crate::lookups::spelling::{NAMES, NameMatching, StoredName, is_name_of_login, is_name_of_source};
use crate::lookups::template::Placeholder;
use crate::passwords::check::HashSettings;
use crate::resilience::{LookupTimeout, RemoteSettings};
use crate::secrets::values::SecretSource;
use crate::settings::placeholders::{constant_warning, foreign_warning};
use crate::sources::{RuleFormat, check_inputs};

/// The fields that all SQL databases share.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(
    transform = required(&["database", "query"]),
    transform = marked("x-lines", &["query"]),
    transform = marked(KEEPS_SECRETS, &["query", "name_matching", "disable_prepared_statements"]),
    transform = section("Connections", &["disable_prepared_statements", "query_timeout"]),
)]
pub(crate) struct SqlSettings {
    /// # Database
    /// The database with the table of users.
    pub(crate) database: String,
    /// # Password
    pub(crate) password: SecretSource,
    /// # Query
    /// A SELECT that returns at most one row. Placeholders such as `${username}` become parameters.
    query: String,
    /// The query, once it is checked.
    #[serde(skip)]
    pub(crate) statement: SqlStatement,
    #[serde(skip)]
    pub(crate) row_kind: RowKind,
    /// The columns that `statement` has in addition to `query`.
    #[serde(skip)]
    pub(super) name_columns: NameColumns,
    /// # Name matching
    /// How a client's name may differ from the stored one. Without a choice, it must be equal, unless the query ignores case.
    name_matching: Option<NameMatching>,
    /// # No prepared statements
    /// For proxies that do not support them. PgBouncer is detected without it.
    pub(crate) disable_prepared_statements: bool,
    /// # Query timeout
    /// How long the database may take for one query.
    pub(crate) query_timeout: LookupTimeout,
    /// # TLS
    #[serde(deserialize_with = "nested")]
    pub(crate) ssl: Ssl,
    #[serde(flatten)]
    pub(super) hashes: HashSettings,
    #[serde(flatten)]
    pub(crate) remote: RemoteSettings,
}

impl SqlSettings {
    pub(crate) fn check_query(&mut self, dialect: SqlDialect, violations: &mut Vec<Violation>) {
        match SqlStatement::parse(&self.query, dialect) {
            Ok(statement) => self.statement = statement,
            Err(why) => {
                violations.push(Violation::new("query", why));
                return;
            }
        }
        violations.extend(self.misplaced_placeholder());
        let is_name = if self.row_kind == RowKind::Account {
            is_name_of_login
        } else {
            is_name_of_source
        };
        if self.name_matching != Some(NameMatching::Any)
            && let Some((query, columns)) = NameColumns::add_to(&self.query, dialect, is_name)
            && let Ok(statement) = SqlStatement::parse(&query, dialect)
        {
            self.statement = statement;
            self.name_columns = columns;
        }
    }

    /// Makes these the settings of a rule source.
    pub(crate) fn check_rule_query(
        &mut self,
        format: RuleFormat,
        dialect: SqlDialect,
        violations: &mut Vec<Violation>,
    ) {
        self.row_kind = RowKind::Rule(format);

        self.check_query(dialect, violations);
        check_inputs("query", self.statement.placeholders(), violations);
    }

    fn misplaced_placeholder(&self) -> Option<Violation> {
        let takes_acc = self.row_kind == RowKind::Rule(RuleFormat::GoAuth);
        let mut placeholders = self.statement.placeholders().iter();
        let name = placeholders
            .find(|one| one.is_of_access() && !(takes_acc && **one == ACC))?
            .name();
        Some(Violation::new(
            "query",
            format!("must not have `${{{name}}}`: a database is asked once for a client, and not for each topic"),
        ))
    }

    pub(crate) fn rule_warnings(&self) -> Vec<String> {
        let mut warnings = self.ssl.warnings("ssl", self.ssl.enable);
        warnings.extend(foreign_warning("query", &self.statement.code));
        warnings
    }

    /// For a database that usually ignores case.
    pub(crate) fn rule_spelling_warning(&self) -> Option<String> {
        let is_unchecked = |name: &Placeholder| {
            self.statement.placeholders().contains(name) && !self.name_columns.placeholders.contains(name)
        };
        let name = NAMES.into_iter().find(is_unchecked)?.name();
        self.name_matching.is_none().then(|| format!(
"`query` does not show which column it compares with `${{{name}}}`. If the database ignores case, `ADA` gets the rules \
                 of `ada`. Compare with `BINARY`, or return the stored name in a column `{name}`. Then set `name_matching` to `exact`"
))
    }

    /// Whether a row has returned a name that the query itself asks for, such as `$all`. An added column never does.
    pub(super) fn is_shared_holder(&self, name: &StoredName) -> bool {
        !self.name_columns.placeholders.contains(&name.placeholder) && self.query.contains(&format!("'{}'", name.text))
    }

    pub(super) fn name_matching(&self) -> NameMatching {
        match self.name_matching {
            Some(chosen) => chosen,
            None if self.name_columns.ignores_case => NameMatching::IgnoreCase,
            None => NameMatching::Exact,
        }
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = [self.hashes.warnings(), self.ssl.warnings("ssl", self.ssl.enable)].concat();
        let foreign = foreign_warning("query", &self.statement.code);
        warnings.extend(foreign.or_else(|| constant_warning("query", self.statement.placeholders())));
        if self.name_matching.is_none() {
            warnings.extend(self.spelling_warning());
        }
        warnings
    }

    fn spelling_warning(&self) -> Option<String> {
        let used = NAMES
            .into_iter()
            .find(|name| self.statement.placeholders().contains(name))?;
        let name = used.name();
        if self.name_columns.ignores_case {
            return Some(
                "`query` ignores the case of names, so `ada` can log in as `ADA` and gets the topics of that spelling. Set \
                 `name_matching` to `exact` to refuse that, or to `ignore_case` to confirm it"
                    .to_owned(),
            );
        }
        if self.name_columns.placeholders.contains(&used) {
            return None;
        }
        Some(format!(
            "`query` does not show which column it compares with `${{{name}}}`. If the database ignores case, `ada` can log in \
             as `ADA`, which evades a ban and gets the topics of that spelling. Return the stored name in a column `{name}`, and set \
             `name_matching` to `exact` to confirm it"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::{NameMatching, SqlDialect, SqlSettings};

    fn warnings(query: &str, name_matching: Option<NameMatching>) -> String {
        let mut settings = SqlSettings {
            query: query.to_owned(),
            name_matching,
            ..SqlSettings::default()
        };
        settings.check_query(SqlDialect::MySql, &mut Vec::new());
        settings.warnings().join("\n")
    }

    #[test]
    fn a_query_that_cannot_tell_clients_apart_gets_a_warning() {
        for (query, expected) in [
            ("SELECT * FROM u WHERE n = '%u'", "`%u`"),
            ("SELECT * FROM u WHERE n = ${username} AND c = '%c'", "`%c`"),
            ("SELECT * FROM u LIMIT 1 -- ${username}", "no placeholder"),
            ("CALL find(${username})", "in a column `username`"),
        ] {
            let found = warnings(query, None);
            assert!(found.contains(expected) && found.contains("`${username}`"), "{found}");
        }
        let lower = "SELECT * FROM u WHERE LOWER(n) = LOWER(${username})";
        assert!(warnings(lower, None).contains("ignores the case"));
        assert_eq!(warnings(lower, Some(NameMatching::IgnoreCase)), "");
        assert_eq!(warnings("SELECT * FROM u WHERE n = ${username} -- was '%u'", None), "");
    }
}
