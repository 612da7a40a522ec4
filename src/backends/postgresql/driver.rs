//! Connections and queries of PostgreSQL.

use std::error::Error as StdError;
use std::fmt;
use std::pin::pin;

use bytes::BytesMut;
use futures_util::StreamExt as _;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{Format, IsNull, ToSql, Type};
use tokio_postgres::{Client, Config, Error, NoTls, Row, Statement};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::task::AbortOnDropHandle;

use super::settings::PostgreSqlSettings;
use super::value::to_json;
use crate::auth::{AuthenticatorKey, ProviderError, Reason};
use crate::backends::address::{Address, TCP_KEEPALIVE};
use crate::backends::backend::{BackendSettings, Context, Opened, unavailable};
use crate::backends::pool::QueryError;
use crate::backends::sql::{
    self, PreparedStatement, SqlDriver, SqlRows, SqlSettings, bad_response, read_row, server_message,
};
use crate::net::deepest_cause;

/// Errors caused by client values that do not fit the parameter's type: too long, out of range, invalid date or
/// characters. No user has such a value. All other errors are caused by the query.
const NO_SUCH_VALUE: [&str; 7] = ["22001", "22003", "22007", "22008", "22021", "22P02", "22P03"];

struct PostgreSqlDriver {
    settings: SqlSettings,
    server: Address,
    config: Config,
    tls: Option<MakeRustlsConnect>,
}

struct PostgreSqlConnection {
    client: Client,
    /// Aborting it closes the socket.
    _task: AbortOnDropHandle<()>,
}

impl BackendSettings for PostgreSqlSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let driver = PostgreSqlDriver::new(*self, context).map_err(unavailable)?;
        sql::open(key, driver, context)
    }

    fn warnings(&self) -> Vec<String> {
        self.sql.warnings()
    }
}

impl PostgreSqlDriver {
    /// Reads files, so it must not run on an async thread.
    fn new(settings: PostgreSqlSettings, context: &Context) -> Result<Self, String> {
        let PostgreSqlSettings { server, username, sql } = settings;
        let mut config = Config::new();
        config
            .port(server.port)
            .dbname(&sql.database)
            .user(username)
            .application_name("portcullis")
            .keepalives_idle(TCP_KEEPALIVE);
        if !sql.password.is_empty() {
            config.password(sql.password.resolve(&context.secrets_dir)?.expose());
        }
        let mut tls = None;
        config.ssl_mode(SslMode::Disable);
        if sql.ssl.enable {
            config.ssl_mode(SslMode::Require);
            let material = sql.ssl.material(&context.secrets_dir)?;
            tls = Some(MakeRustlsConnect::new(material.client_config()?));
        }
        Ok(Self {
            settings: sql,
            server: server.0,
            config,
            tls,
        })
    }
}

impl SqlDriver for PostgreSqlDriver {
    type Connection = PostgreSqlConnection;
    type Statement = Statement;

    fn settings(&self) -> &SqlSettings {
        &self.settings
    }

    async fn connect(&self) -> Result<PostgreSqlConnection, String> {
        let failed = |error: Error| deepest_cause(&error);
        let mut config = self.config.clone();
        for address in self.server.resolve().await.map_err(|error| error.to_string())? {
            config.host(&self.server.host).hostaddr(address.ip());
        }
        let (client, task) = match self.tls.clone() {
            Some(tls) => {
                let (client, connection) = config.connect(tls).await.map_err(failed)?;
                (client, tokio::spawn(async { drop(connection.await) }))
            }
            None => {
                let (client, connection) = config.connect(NoTls).await.map_err(failed)?;
                (client, tokio::spawn(async { drop(connection.await) }))
            }
        };
        let connection = PostgreSqlConnection {
            client,
            _task: AbortOnDropHandle::new(task),
        };
        if !self.settings.disable_prepared_statements {
            // Ends abandoned statements. Not behind PgBouncer, where it would affect other clients.
            let timeout = format!("SET statement_timeout = {}", self.settings.query_timeout.as_millis());
            match connection.client.batch_execute(&timeout).await {
                Err(error) if error.as_db_error().is_none() => return Err(failed(error)),
                // The server does not support it.
                Ok(()) | Err(_) => {}
            }
        }
        Ok(connection)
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
            columns: statement
                .columns()
                .iter()
                .map(|column| column.name().to_owned())
                .collect(),
            statement,
        })
    }

    async fn select(
        &self,
        connection: &mut PostgreSqlConnection,
        statement: Option<&Statement>,
        values: &[String],
    ) -> Result<Option<SqlRows>, QueryError> {
        // PostgreSQL text cannot contain NUL.
        if values.iter().any(|value| value.contains('\0')) {
            return Ok(Some(SqlRows::default()));
        }
        let client = &connection.client;
        let parameters = values.iter().map(|value| TextParameter(value));
        let started = match statement {
            Some(statement) => client.query_raw(statement, parameters).await,
            None => {
                let parameters = parameters.map(|parameter| (parameter, Type::UNKNOWN));
                client.query_typed_raw(self.settings.statement.text(), parameters).await
            }
        };
        let stream = match started {
            Ok(stream) => stream,
            Err(error) if statement.is_some() && is_statement_lost(&error) => return Ok(None),
            Err(error) => {
                let code = error.code().map_or("", SqlState::code);
                // Without parameters, the error is not caused by a client.
                if !values.is_empty() && NO_SUCH_VALUE.contains(&code) {
                    return Ok(Some(SqlRows::default()));
                }
                return Err(query_error(&error, values));
            }
        };
        let (mut stream, mut rows) = (pin!(stream), SqlRows::default());
        while let Some(row) = stream.next().await {
            let row = row.map_err(|error| query_error(&error, values))?;
            if !rows.add(|| read_row(columns(&row))) {
                break;
            }
        }
        Ok(Some(rows))
    }
}

fn columns(row: &Row) -> impl Iterator<Item = (&str, Result<serde_json::Value, String>)> {
    row.columns().iter().enumerate().map(|(number, column)| {
        let value = row.try_get(number).map_err(|error| error.to_string());
        (column.name(), value.and_then(|value| to_json(column.type_(), value)))
    })
}

/// A parameter of any type, which the server parses like a quoted literal.
struct TextParameter<'a>(&'a str);

/// Hidden, because the driver logs parameters.
impl fmt::Debug for TextParameter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value of the client")
    }
}

impl ToSql for TextParameter<'_> {
    fn to_sql(&self, _type: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn StdError + Sync + Send>> {
        out.extend_from_slice(self.0.as_bytes());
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
        // A connection pooler has lost its server.
        _ if code.starts_with("08") => QueryError::Failed(ProviderError::new(Reason::BackendUnavailable, why)),
        // A time limit reported by the server counts as a response.
        _ => bad_response(why),
    }
}
