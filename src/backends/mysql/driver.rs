//! Connections and queries of MySQL and MariaDB.

use std::io;
use std::net::SocketAddr;

use futures_util::FutureExt as _;
use jiff::civil::{DateTime, date};
use mysql_async::prelude::{Protocol, Queryable as _};
use mysql_async::{Column, Conn, Error, Opts, OptsBuilder, QueryResult, Row, ServerError, Statement};
use portcullis_model::auth::{AuthenticatorKey, ProviderError};
use portcullis_model::text::{deepest_cause, non_empty};
use serde_json::{Map, Value};

use super::settings::MySqlSettings;
use super::tls;
use super::value::{is_readable, to_json};
use crate::backend::{BackendSettings, Context, Opened, unavailable};
use crate::connections::address::{Address, TCP_KEEPALIVE, first_reachable};
use crate::connections::pool::QueryError;
use crate::connections::ssl::TlsClient;
use crate::sql;
use crate::sql::{
    PreparedStatement, QueryPurpose, RowKind, SqlColumn, SqlDriver, SqlRows, SqlSettings, server_message, time_literal,
};

/// Maximum packet size in bytes.
const MAX_PACKET: usize = 4 << 20;
/// Idle timeout of the driver in seconds. Lost connections are detected when used.
const IDLE_TIMEOUT: usize = 28_800;

/// After these errors, a statement must be prepared again.
const STATEMENT_LOST: [u16; 2] = [
    1243, // The statement is unknown.
    1615, // Its table has changed.
];
/// These errors follow from a value with a character that the character set of a column lacks.
const NO_SUCH_CHARACTER: [u16; 8] = [
    1267, // Two collations do not mix.
    1270, // Three do not.
    1271, // More do not.
    1300, // The text is invalid in its character set.
    1366, // The parameter of a procedure cannot hold the text.
    1977, // MariaDB cannot convert a character.
    3854, // MySQL cannot convert a text.
    3988, // MySQL cannot convert a parameter.
];
/// The parameter of a procedure is too short for a value.
const TOO_LONG: u16 = 1406;
/// After these errors, a new connection may reach another server through a balancer.
const CONNECTION_LOST: [u16; 5] = [
    1047, // The server has lost its Galera cluster.
    1053, // The server is shutting down.
    1317, // The query was interrupted.
    1927, // The connection was killed.
    4031, // The server has closed an idle connection.
];

struct MySqlDriver {
    settings: SqlSettings,
    server: Address,
    options: Opts,
    tls: Option<TlsClient>,
}

struct MySqlConnection {
    /// `drop` takes the connection out.
    inner: Option<Conn>,
}

impl Drop for MySqlConnection {
    fn drop(&mut self) {
        if let Some(connection) = self.inner.take() {
            // The driver would read all pending rows in the background. Instead, sends a quit message if possible without waiting,
            // and closes.
            let _at_once = connection.disconnect().now_or_never();
        }
    }
}

impl MySqlConnection {
    fn get(&mut self) -> Result<&mut Conn, QueryError> {
        let closed = || QueryError::ConnectionLost("the connection is closed".to_owned());
        self.inner.as_mut().ok_or_else(closed)
    }
}

impl BackendSettings for MySqlSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let tls = self.sql.ssl.client_if_enabled(&context.secrets_dir);
        let driver = MySqlDriver {
            tls: tls.map_err(unavailable)?,
            options: options(&self, context).map_err(unavailable)?,
            server: self.server.0,
            settings: self.sql,
        };
        sql::open(key, driver, context)
    }

    fn warnings(&self) -> Vec<String> {
        self.sql.warnings()
    }
}

/// Reads files, so it must not run on an async thread.
fn options(settings: &MySqlSettings, context: &Context) -> Result<Opts, String> {
    let MySqlSettings { server, username, sql } = settings;
    let password = sql.password.resolve(&context.secrets_dir)?;
    let password = std::str::from_utf8(password.expose()).map_err(|_| "the password is not UTF-8")?;
    let options = OptsBuilder::default()
        .ip_or_hostname(&server.host)
        .tcp_port(server.port)
        .db_name(Some(&sql.database))
        .user(Some(username))
        .pass(non_empty(password))
        // Accounts in PAM or LDAP need the password itself. Only a verified server gets it.
        .enable_cleartext_plugin(sql.ssl.enable && !sql.ssl.trusts_anyone())
        .tcp_keepalive(Some(TCP_KEEPALIVE))
        .tcp_nodelay(true)
        // Never switch to a Unix socket that the server reports.
        .prefer_socket(false)
        // Without these two values, the driver would ask the server for them.
        .max_allowed_packet(Some(MAX_PACKET))
        .wait_timeout(Some(IDLE_TIMEOUT))
        // Each connection has one statement, which the pool keeps.
        .stmt_cache_size(0);
    Ok(options.into())
}

impl SqlDriver for MySqlDriver {
    type Connection = MySqlConnection;
    type Statement = Statement;

    fn settings(&self) -> &SqlSettings {
        &self.settings
    }

    async fn connect(&self) -> Result<MySqlConnection, String> {
        let mut connection = match &self.tls {
            Some(client) => tls::connect(&self.server, client, self.options.clone()).await?,
            None => self.connect_without_tls().await?,
        };
        let timeout = self.settings.query_timeout;
        // A time limit for abandoned statements. MariaDB and MySQL have different settings for it; other servers have none.
        for setting in [
            format!("SET SESSION max_statement_time = {}", timeout.as_secs_f64()),
            format!("SET SESSION max_execution_time = {}", timeout.as_millis()),
        ] {
            match connection.query_drop(setting).await {
                Ok(()) | Err(Error::Server(_)) => {}
                Err(error) => return Err(deepest_cause(&error)),
            }
        }
        Ok(MySqlConnection {
            inner: Some(connection),
        })
    }

    async fn prepare(
        &self,
        connection: &mut MySqlConnection,
        previous: Option<Statement>,
    ) -> Result<PreparedStatement<Statement>, QueryError> {
        let connection = connection.get()?;
        if let Some(previous) = previous {
            let closed = connection.close(previous).await;
            closed.map_err(|error| query_error(error, &[]))?;
        }
        let prepared = connection.prep(self.settings.statement.text()).await;
        let statement = prepared.map_err(|error| query_error(error, &[]))?;
        Ok(PreparedStatement {
            parameters: statement.num_params().into(),
            columns: describe(&statement.columns()),
            statement,
        })
    }

    async fn select(
        &self,
        connection: &mut MySqlConnection,
        statement: Option<&Statement>,
        values: &[String],
        purpose: QueryPurpose,
    ) -> Result<Option<SqlRows>, QueryError> {
        let connection = connection.get()?;
        let kind = self.settings.row_kind;
        let rows = match statement {
            None => read_rows(connection.query_iter(self.query_with(values)).await, kind, purpose).await,
            Some(statement) => read_rows(connection.exec_iter(statement, values.to_vec()).await, kind, purpose).await,
        };
        match rows {
            Ok(rows) => Ok(Some(rows)),
            Err(Error::Server(error)) if statement.is_some() && STATEMENT_LOST.contains(&error.code) => Ok(None),
            Err(Error::Server(error)) if purpose.expects(&error.state, values) => Ok(Some(SqlRows::default())),
            // Among rules, a row for another value of the client could deny.
            Err(error) if is_of_value(&error, values) && purpose == QueryPurpose::Login => Ok(Some(SqlRows::default())),
            Err(error) if is_of_value(&error, values) => Err(query_error(error, values).caused_by_client()),
            Err(error) => Err(query_error(error, values)),
        }
    }

    async fn unix_seconds(&self, connection: &mut MySqlConnection, time: DateTime) -> Result<i64, QueryError> {
        let query = format!(
            "SELECT CAST(UNIX_TIMESTAMP({}) AS SIGNED), TIMESTAMPDIFF(SECOND, UTC_TIMESTAMP(), NOW())",
            time_literal(time)
        );
        let row: Result<Option<Row>, _> = connection.get()?.query_first(query).await;
        let row = row.map_err(|error| query_error(error, &[]))?;
        let number = |index: usize| row.as_ref()?.get_opt::<i64, _>(index)?.ok();
        let converted = number(0);
        let offset_today = number(1);
        if let Some(seconds) = converted
            && seconds > 0
        {
            return Ok(seconds);
        }

        // Many servers convert no time after 2038. Such a time gets today's offset from UTC.
        let as_utc = time.duration_since(date(1970, 1, 1).at(0, 0, 0, 0)).as_secs();
        let seconds = offset_today.and_then(|offset| as_utc.checked_sub(offset));
        seconds.ok_or_else(|| QueryError::bad_response("the server cannot convert `expire_at` to seconds since 1970"))
    }
}

impl MySqlDriver {
    async fn connect_without_tls(&self) -> Result<Conn, String> {
        let attempt = |address: SocketAddr| {
            let options = OptsBuilder::from_opts(self.options.clone()).resolved_ips(Some(vec![address.ip()]));
            Conn::new(options).map(|result| match result {
                Err(error @ Error::Io(_)) => Err(io::Error::other(deepest_cause(&error))),
                // The server has answered, so no other address is tried.
                answer => Ok(answer),
            })
        };
        let addresses = self.server.resolve().await.map_err(|error| error.to_string())?;
        let answer = first_reachable(addresses, attempt)
            .await
            .map_err(|error| error.to_string())?;
        answer.map_err(|error| deepest_cause(&error))
    }

    /// The query with values as hexadecimal text literals.
    fn query_with(&self, values: &[String]) -> String {
        self.settings.statement.with_parameters(|number| {
            let value = number.checked_sub(1).and_then(|index| values.get(index));
            format!(
                "_utf8mb4 X'{}'",
                hex::encode(value.map(String::as_bytes).unwrap_or_default())
            )
        })
    }
}

async fn read_rows<P: Protocol>(
    result: Result<QueryResult<'_, '_, P>, Error>,
    kind: RowKind,
    purpose: QueryPurpose,
) -> Result<SqlRows, Error> {
    let mut result = result?;
    let mut rows = SqlRows::default();
    if purpose == QueryPurpose::Probe {
        rows.columns = describe(result.columns_ref());
    }
    while let Some(row) = result.next().await? {
        if !rows.add(kind, || read(kind, row)) {
            break;
        }
    }
    // A procedure can return several results.
    rows.has_more |= !result.is_empty();
    Ok(rows)
}

fn read(kind: RowKind, row: Row) -> Result<Map<String, Value>, ProviderError> {
    let columns = row.columns();
    kind.read(columns.iter().zip(row.unwrap()).map(|(column, value)| {
        let name = std::str::from_utf8(column.name_ref()).unwrap_or_default();
        (name, move || to_json(column.column_type(), value))
    }))
}

fn describe(columns: &[Column]) -> Vec<SqlColumn> {
    let describe = |column: &Column| SqlColumn {
        name: column.name_str().into_owned(),
        unreadable_type: (!is_readable(column.column_type())).then(|| format!("{:?}", column.column_type())),
    };
    columns.iter().map(describe).collect()
}

/// Whether a value of the client does not fit its column. With ASCII alone, an error about collations is one of the query.
fn is_of_value(error: &Error, values: &[String]) -> bool {
    let Error::Server(ServerError { code, .. }) = error else {
        return false;
    };
    let has_other_characters = values.iter().any(|value| !value.is_ascii());
    (has_other_characters && NO_SUCH_CHARACTER.contains(code)) || (!values.is_empty() && *code == TOO_LONG)
}

fn query_error(error: Error, values: &[String]) -> QueryError {
    let Error::Server(ServerError { code, message, state }) = error else {
        return QueryError::ConnectionLost(deepest_cause(&error));
    };
    let why = server_message(&state, &message, values);
    if CONNECTION_LOST.contains(&code) {
        return QueryError::ConnectionLost(why);
    }
    // A time limit reported by the server counts as a response.
    QueryError::bad_response(why)
}
