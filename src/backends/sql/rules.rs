//! Looks the rules of a client up with a SQL query, whatever the driver.

use portcullis_model::auth::{Credentials, ProviderError, SourceAnswer};
use serde_json::{Map, Value};

use super::lookup::{SqlConnector, SqlRequest};
use super::names::{is_added_column, is_name_column};
use super::{SqlColumn, SqlDriver};
use crate::connections::pool::{ConnectionPool, QueryError};
use crate::lookups::access_value::AccessValue;
use crate::lookups::account::bad_response;
use crate::lookups::acl::UNSUPPORTED_CONDITIONS;
use crate::lookups::template::{Placeholder, distinct};
use crate::resilience::Lookup;
use crate::sources::{
    FoundRow, GoAuthAccess, GoAuthTopics, MAX_ROWS, RuleFormat, TopicKind, bad_row, own_rows, read_rows, too_many_rows,
    unusable_value,
};

pub(crate) const RULE_HELP: &[(&str, &str)] = &[
    ("database", "The database with the table of rules."),
    (
        "query",
        "A SELECT that returns the rules of a client in their order. Placeholders such as `${username}` become parameters.",
    ),
];
/// The parameter that go-auth's query has besides the user name.
pub(super) const ACC: Placeholder = Placeholder::Access(AccessValue::GoAuthNumber);

const REQUIRED_COLUMNS: [&str; 3] = ["permission", "action", "topic"];
const OPTIONAL_COLUMNS: [&str; 2] = ["qos", "retain"];
/// The queries of go-auth have one column of any name. It gets this one.
const ONLY_COLUMN: &str = "value";

pub(super) struct SqlRules<D: SqlDriver> {
    pub(super) pool: ConnectionPool<SqlConnector<D>>,
    pub(super) format: RuleFormat,
    /// The placeholder of each parameter.
    pub(super) parameters: Vec<Placeholder>,
}

impl<D: SqlDriver> SqlRules<D> {
    async fn select(&self, client: &Credentials, access: Option<GoAuthAccess>) -> Result<Vec<FoundRow>, ProviderError> {
        let mut values = Vec::new();
        for parameter in &self.parameters {
            let value = match access {
                Some(access) if *parameter == ACC => (access as u8).to_string(),
                _ => String::from_utf8_lossy(&parameter.value(client).unwrap_or_default()).into_owned(),
            };
            if value.contains('\0') {
                return Err(unusable_value("a value has a NUL"));
            }
            values.push(value);
        }

        let found = self.pool.run(&SqlRequest::Rules(values)).await?;
        if found.count > MAX_ROWS {
            return Err(too_many_rows());
        }
        let settings = self.pool.connector.driver.settings();
        let mut rows = Vec::with_capacity(found.count);
        for (number, row) in (1..).zip(found.all) {
            let mut row = row.map_err(|error| bad_row(number, error.detail))?;
            let mut names = settings.name_columns.take(&mut row, &self.parameters, client);
            names.retain(|name| !settings.is_shared_holder(name));
            rows.push(FoundRow {
                number,
                fields: Value::Object(row),
                is_own: settings.name_matching().is_own_row(&names, client),
            });
        }
        Ok(rows)
    }

    async fn topics_of_go_auth(&self, client: &Credentials) -> Result<SourceAnswer, ProviderError> {
        let mut topics = GoAuthTopics::default();
        for access in GoAuthAccess::ALL {
            for row in own_rows(&self.select(client, Some(access)).await?) {
                let topic = row.fields.get(ONLY_COLUMN).and_then(Value::as_str);
                let topic = topic.ok_or_else(|| bad_row(row.number, "has no topic"))?;
                topics.add(access, row.number, topic, TopicKind::Pattern);
            }
        }
        topics.into_answer()
    }
}

impl<D: SqlDriver> Lookup for SqlRules<D> {
    type Output = SourceAnswer;

    fn inputs(&self) -> Vec<Placeholder> {
        distinct(self.parameters.iter().filter(|parameter| **parameter != ACC))
    }

    async fn look_up(&self, client: &Credentials) -> Result<SourceAnswer, ProviderError> {
        match self.format {
            RuleFormat::Emqx | RuleFormat::EmqxStrict => read_rows(&self.select(client, None).await?, self.format),
            RuleFormat::GoAuth => self.topics_of_go_auth(client).await,
            RuleFormat::GoAuthSuperuser => read_count(&self.select(client, None).await?),
        }
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        self.pool.probe().await
    }
}

/// go-auth's query for superusers returns a count.
fn read_count(rows: &[FoundRow]) -> Result<SourceAnswer, ProviderError> {
    let Some(count) = own_rows(rows).next().and_then(|row| row.fields.get(ONLY_COLUMN)) else {
        return Ok(SourceAnswer::Ignore);
    };
    match count.as_i64() {
        Some(1..) => Ok(SourceAnswer::Allow),
        Some(_) => Ok(SourceAnswer::Ignore),
        None => Err(bad_row(1, "has no whole number")),
    }
}

/// Reads the columns of a rule. NULL counts as a missing value. An error continues the sentence "row 2 …".
pub(super) fn read_rule_row<'r>(
    format: RuleFormat,
    columns: impl Iterator<Item = (&'r str, impl FnOnce() -> Result<Value, String>)>,
) -> Result<Map<String, Value>, ProviderError> {
    let mut row = Map::new();
    for (name, convert) in columns {
        if is_added_column(name) || format.is_of_emqx() && is_name_column(name) {
            row.entry(name).or_insert_with(|| convert().unwrap_or_default());
            continue;
        }
        let mut known = REQUIRED_COLUMNS
            .iter()
            .chain(&OPTIONAL_COLUMNS)
            .chain(&UNSUPPORTED_CONDITIONS);
        let field = match format {
            RuleFormat::Emqx | RuleFormat::EmqxStrict => known.find(|known| known.eq_ignore_ascii_case(name)),
            RuleFormat::GoAuth | RuleFormat::GoAuthSuperuser => Some(&ONLY_COLUMN),
        };
        let Some(field) = field else {
            continue;
        };
        let value = convert().map_err(|why| bad_response(format!("has a column `{name}` that {why}")))?;
        if row.insert((*field).to_owned(), value).is_some() {
            return Err(bad_response(format!("has a surplus column `{name}`")));
        }
    }
    row.retain(|_, value| !value.is_null());
    Ok(row)
}

/// Fails if no row with these columns can be read.
pub(super) fn check_rule_columns(format: RuleFormat, columns: &[SqlColumn]) -> Result<(), QueryError> {
    if !format.is_of_emqx() {
        return match columns.iter().filter(|column| !is_added_column(&column.name)).count() {
            1 => Ok(()),
            _ => Err(QueryError::bad_response("a query of go-auth must return one column")),
        };
    }
    for name in REQUIRED_COLUMNS {
        if !columns.iter().any(|column| column.name.eq_ignore_ascii_case(name)) {
            return Err(QueryError::bad_response(format!("the query has no column `{name}`")));
        }
    }
    Ok(())
}
