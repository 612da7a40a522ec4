//! Queries of PostgreSQL.

use std::error::Error as StdError;
use std::fmt;
use std::pin::pin;

use bytes::BytesMut;
use futures_util::StreamExt as _;
use jiff::civil::DateTime;
use portcullis_model::auth::{AuthenticatorKey, ProviderError, Reason};
use portcullis_model::text::deepest_cause;
use serde_json::{Map, Value};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{Format, IsNull, ToSql, Type};
use tokio_postgres::{Error, Row, RowStream, Statement};

use super::connection::{PostgreSqlConnection, PostgreSqlServer, columns_of};
use super::settings::PostgreSqlSettings;
use super::value::to_json;
use crate::backend::{BackendSettings, Context, Opened, unavailable};
use crate::connections::pool::QueryError;
use crate::sql;
use crate::sql::{
    PreparedStatement, QueryPurpose, RowKind, SqlDriver, SqlRows, SqlSettings, is_name_column, server_message,
    time_literal,
};

/// Errors caused by client values that do not fit the parameter's type: too long, out of range, invalid date or
/// characters. No user has such a value. All other errors are caused by the query.
const NO_SUCH_VALUE: [&str; 8] = ["22001", "22003", "22007", "22008", "22021", "22P02", "22P03", "22P05"];

struct PostgreSqlDriver {
    settings: SqlSettings,
    server: PostgreSqlServer,
}

impl BackendSettings for PostgreSqlSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let driver = PostgreSqlDriver {
            server: PostgreSqlServer::new(&self, context).map_err(unavailable)?,
            settings: self.sql,
        };
        sql::open(key, driver, context)
    }

    fn warnings(&self) -> Vec<String> {
        self.sql.warnings()
    }
}

impl SqlDriver for PostgreSqlDriver {
    type Connection = PostgreSqlConnection;
    type Statement = Statement;

    fn settings(&self) -> &SqlSettings {
        &self.settings
    }

    async fn connect(&self) -> Result<PostgreSqlConnection, String> {
        self.server.connect(&self.settings).await
    }

    fn prepares(&self, connection: &PostgreSqlConnection) -> bool {
        connection.prepares
    }

    async fn prepare(
        &self,
        connection: &mut PostgreSqlConnection,
        _previous: Option<Statement>,
    ) -> Result<PreparedStatement<Statement>, QueryError> {
        let prepared = connection.client.prepare(self.settings.statement.text()).await;
        let statement = prepared.map_err(|error| query_error(&error, &[]))?;
        Ok(PreparedStatement {
            parameters: statement.params().len(),
            columns: columns_of(&statement),
            statement,
        })
    }

    #[warn(clippy::large_futures)]
    async fn select(
        &self,
        connection: &mut PostgreSqlConnection,
        statement: Option<&Statement>,
        values: &[String],
        purpose: QueryPurpose,
    ) -> Result<Option<SqlRows>, QueryError> {
        // PostgreSQL text cannot contain NUL.
        if values.iter().any(|value| value.contains('\0')) {
            return Ok(Some(SqlRows::default()));
        }
        connection.set_running(true);
        let selected = self.read_rows(connection, statement, values, purpose).await;
        connection.set_running(selected.as_ref().is_ok_and(|rows| rows.has_more));
        let mut rows = match selected {
            Ok(rows) => rows,
            Err(error) if purpose.expects(code_of(&error), values) => SqlRows::default(),
            Err(error) if statement.is_some() && is_statement_lost(&error) => return Ok(None),
            Err(error) if is_of_value(&error, values) => return Err(query_error(&error, values).caused_by_client()),
            Err(error) => return Err(query_error(&error, values)),
        };
        if purpose == QueryPurpose::Probe {
            rows.columns.clone_from(&connection.columns);
        }
        Ok(Some(rows))
    }

    async fn unix_seconds(&self, connection: &mut PostgreSqlConnection, time: DateTime) -> Result<i64, QueryError> {
        let query = format!("SELECT extract(epoch FROM {}::timestamptz)::bigint", time_literal(time));
        let row = connection.client.query_typed_one(&query, &[]).await;
        row.and_then(|row| row.try_get(0))
            .map_err(|error| query_error(&error, &[]))
    }
}

/// Without parameters, the error is not caused by a client.
fn is_of_value(error: &Error, values: &[String]) -> bool {
    !values.is_empty() && NO_SUCH_VALUE.contains(&code_of(error))
}

impl PostgreSqlDriver {
    async fn read_rows(
        &self,
        connection: &PostgreSqlConnection,
        statement: Option<&Statement>,
        values: &[String],
        purpose: QueryPurpose,
    ) -> Result<SqlRows, Error> {
        let fits_no_user = |error: &Error| is_of_value(error, values);
        let parameters = values.iter().map(|value| TextParameter(Some(value))).collect();
        let stream = match self.start(connection, statement, parameters).await {
            // An empty text is no number or UUID. The query must still run, so that the server checks privileges.
            Err(error) if fits_no_user(&error) && purpose == QueryPurpose::Probe => {
                let nulls = values.iter().map(|_| TextParameter(None)).collect();
                self.start(connection, statement, nulls).await?
            }
            // Among rules, a row for another value of the client could deny.
            Err(error) if fits_no_user(&error) && purpose == QueryPurpose::Login => return Ok(SqlRows::default()),
            started => started?,
        };
        let mut stream = pin!(stream);
        let kind = self.settings.row_kind;
        let mut rows = SqlRows::default();
        while let Some(row) = stream.next().await.transpose()? {
            if !rows.add(kind, || read(kind, &row)) {
                break;
            }
        }
        Ok(rows)
    }

    async fn start(
        &self,
        connection: &PostgreSqlConnection,
        statement: Option<&Statement>,
        parameters: Vec<TextParameter<'_>>,
    ) -> Result<RowStream, Error> {
        let Some(statement) = statement else {
            let typed: Vec<_> = parameters.into_iter().map(|value| (value, Type::UNKNOWN)).collect();
            let request = connection.client.query_typed_raw(self.settings.statement.text(), typed);
            // The box keeps the future of a prepared statement small.
            return Box::pin(connection.with_time_limit(request)).await;
        };
        connection.client.query_raw(statement, parameters).await
    }
}

fn read(kind: RowKind, row: &Row) -> Result<Map<String, Value>, ProviderError> {
    kind.read(row.columns().iter().enumerate().map(|(number, column)| {
        let convert = move || match *column.type_() {
            // A time has no stored spelling.
            Type::DATE | Type::TIMESTAMP | Type::TIMESTAMPTZ if is_name_column(column.name()) => Ok(Value::Null),
            _ => to_json(column.type_(), row.try_get(number).map_err(|error| error.to_string())?),
        };
        (column.name(), convert)
    }))
}

fn code_of(error: &Error) -> &str {
    error.code().map_or("", SqlState::code)
}

/// A parameter of any type, which the server parses like a quoted literal, or NULL.
struct TextParameter<'a>(Option<&'a String>);

/// Hides the value, because the driver logs parameters.
impl fmt::Debug for TextParameter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value of the client")
    }
}

impl ToSql for TextParameter<'_> {
    fn to_sql(&self, _type: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn StdError + Sync + Send>> {
        let Some(text) = self.0 else {
            return Ok(IsNull::Yes);
        };
        out.extend_from_slice(text.as_bytes());
        Ok(IsNull::No)
    }

    fn accepts(_type: &Type) -> bool {
        true
    }

    fn encode_format(&self, _type: &Type) -> Format {
        Format::Text
    }

    fn to_sql_checked(&self, kind: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn StdError + Sync + Send>> {
        self.to_sql(kind, out)
    }
}

/// Whether the statement must be prepared again: it is unknown, or the table has changed.
fn is_statement_lost(error: &Error) -> bool {
    error.as_db_error().is_some_and(|error| {
        *error.code() == SqlState::INVALID_SQL_STATEMENT_NAME || error.routine() == Some("RevalidateCachedQuery")
    })
}

fn query_error(error: &Error, values: &[String]) -> QueryError {
    let Some(error) = error.as_db_error() else {
        return QueryError::ConnectionLost(deepest_cause(error));
    };
    let code = error.code().code();
    let why = server_message(code, error.message(), values);
    match code {
        // The server is stopping or starting.
        "57P01" | "57P02" | "57P03" => QueryError::ConnectionLost(why),
        // Behind a pooler, the driver has not found its statement that looks up a new type.
        "26000" | "42P05" => QueryError::ConnectionLost(why),
        // A connection pooler has lost its server.
        _ if code.starts_with("08") => QueryError::Failed(ProviderError::new(Reason::BackendUnavailable, why)),
        // A time limit reported by the server counts as a response.
        _ => QueryError::bad_response(why),
    }
}
