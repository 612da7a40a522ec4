//! Connections and queries of MySQL and MariaDB.

use futures_util::FutureExt as _;
use mysql_async::prelude::{Protocol, Queryable as _};
use mysql_async::{ClientIdentity, Conn, Error, Opts, OptsBuilder, QueryResult, Row, ServerError, SslOpts, Statement};

use super::settings::MySqlSettings;
use super::value::to_json;
use crate::auth::AuthenticatorKey;
use crate::backends::address::TCP_KEEPALIVE;
use crate::backends::backend::{BackendSettings, Context, Opened, unavailable};
use crate::backends::egress;
use crate::backends::pool::QueryError;
use crate::backends::sql::{
    self, PreparedStatement, SqlDriver, SqlRows, SqlSettings, bad_response, read_row, server_message,
};
use crate::backends::ssl::Material;
use crate::net::deepest_cause;

/// Maximum packet size in bytes.
const MAX_PACKET: usize = 4 << 20;
/// Idle timeout of the driver in seconds. Lost connections are detected when used.
const IDLE_TIMEOUT: usize = 28_800;

struct MySqlDriver {
    settings: SqlSettings,
    options: Opts,
}

/// `None` only while dropping.
struct MySqlConnection(Option<Conn>);

impl Drop for MySqlConnection {
    fn drop(&mut self) {
        if let Some(connection) = self.0.take() {
            // The driver would read all pending rows in the background. Instead, sends a quit message if possible without waiting,
            // and closes.
            let _at_once = connection.disconnect().now_or_never();
        }
    }
}

impl MySqlConnection {
    fn get(&mut self) -> Result<&mut Conn, QueryError> {
        let closed = || QueryError::ConnectionLost("the connection is closed".to_owned());
        self.0.as_mut().ok_or_else(closed)
    }
}

impl BackendSettings for MySqlSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let driver = MySqlDriver {
            options: options(&self, context).map_err(unavailable)?,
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
    let tls = sql
        .ssl
        .enable
        .then(|| tls_options(sql.ssl.material(&context.secrets_dir)?));
    let options = OptsBuilder::default()
        .ip_or_hostname(&server.host)
        .tcp_port(server.port)
        .db_name(Some(&sql.database))
        .user(Some(username))
        .pass(Some(password).filter(|password| !password.is_empty()))
        .ssl_opts(tls.transpose()?)
        .tcp_keepalive(Some(TCP_KEEPALIVE))
        .tcp_nodelay(true)
        // Never switch to a Unix socket that the server reports.
        .prefer_socket(false)
        // Set here, so that the driver does not query them.
        .max_allowed_packet(Some(MAX_PACKET))
        .wait_timeout(Some(IDLE_TIMEOUT))
        // Each connection has one statement, which the pool keeps.
        .stmt_cache_size(0);
    Ok(options.into())
}

/// The driver accepts no rustls configuration. Without CA certificates it would use its own list.
fn tls_options(material: Material) -> Result<SslOpts, String> {
    let mut options = if material.trusts_anyone {
        SslOpts::default().with_danger_accept_invalid_certs(true)
    } else {
        let roots = material.trusted()?.into_iter().map(|root| root.to_vec().into());
        SslOpts::default()
            .with_disable_built_in_roots(true)
            .with_root_certs(roots.collect())
    };
    if !material.server_name.is_empty() {
        options = options.with_danger_tls_hostname_override(Some(material.server_name));
    }
    if !material.certificate.is_empty() {
        let (certificate, key) = (material.certificate.into_bytes(), material.key.into_bytes());
        options = options.with_client_identity(Some(ClientIdentity::new(certificate.into(), key.into())));
    }
    Ok(options)
}

impl SqlDriver for MySqlDriver {
    type Connection = MySqlConnection;
    type Statement = Statement;

    fn settings(&self) -> &SqlSettings {
        &self.settings
    }

    async fn connect(&self) -> Result<MySqlConnection, String> {
        let addresses = egress::resolve(self.options.ip_or_hostname(), self.options.tcp_port()).await;
        let addresses: Vec<_> = addresses
            .map_err(|error| error.to_string())?
            .iter()
            .map(|address| address.ip())
            .collect();
        let mut connection = Conn::new(OptsBuilder::from_opts(self.options.clone()).resolved_ips(Some(addresses)))
            .await
            .map_err(|error| deepest_cause(&error))?;
        let timeout = self.settings.query_timeout;
        // UTC, and a time limit for abandoned statements. MariaDB and MySQL have different settings for it; other servers have none.
        for setting in [
            "SET time_zone = '+00:00'".to_owned(),
            format!("SET SESSION max_statement_time = {}", timeout.as_secs_f64()),
            format!("SET SESSION max_execution_time = {}", timeout.as_millis()),
        ] {
            match connection.query_drop(setting).await {
                Ok(()) | Err(Error::Server(_)) => {}
                Err(error) => return Err(deepest_cause(&error)),
            }
        }
        Ok(MySqlConnection(Some(connection)))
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
        let columns = statement.columns();
        Ok(PreparedStatement {
            parameters: statement.num_params().into(),
            columns: columns.iter().map(|column| column.name_str().into_owned()).collect(),
            statement,
        })
    }

    async fn select(
        &self,
        connection: &mut MySqlConnection,
        statement: Option<&Statement>,
        values: &[String],
    ) -> Result<Option<SqlRows>, QueryError> {
        let connection = connection.get()?;
        let rows = match statement {
            None => {
                let result = connection.query_iter(self.query_with(values)).await;
                read_rows(result, values).await
            }
            Some(statement) => match connection.exec_iter(statement, values.to_vec()).await {
                // The statement is unknown, or its table has changed.
                Err(Error::Server(error)) if matches!(error.code, 1243 | 1615) => return Ok(None),
                result => read_rows(result, values).await,
            },
        };
        rows.map(Some)
    }
}

impl MySqlDriver {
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
    values: &[String],
) -> Result<SqlRows, QueryError> {
    let failed = |error| query_error(error, values);
    let (mut result, mut rows) = (result.map_err(failed)?, SqlRows::default());
    while let Some(row) = result.next().await.map_err(failed)? {
        if !rows.add(|| read_row(columns(row))) {
            break;
        }
    }
    // A procedure can return several results.
    rows.has_more |= !result.is_empty();
    Ok(rows)
}

fn columns(row: Row) -> impl Iterator<Item = (String, Result<serde_json::Value, String>)> {
    let columns = row.columns();
    let values = row.unwrap().into_iter().enumerate();
    values.filter_map(move |(number, value)| {
        let column = columns.get(number)?;
        Some((column.name_str().into_owned(), to_json(column.column_type(), value)))
    })
}

fn query_error(error: Error, values: &[String]) -> QueryError {
    let Error::Server(ServerError { code, message, state }) = error else {
        return QueryError::ConnectionLost(deepest_cause(&error));
    };
    let why = server_message(&state, &message, values);
    match code {
        // The server is shutting down or has closed the connection.
        1053 | 1927 | 1317 | 4031 => QueryError::ConnectionLost(why),
        // A time limit reported by the server counts as a response.
        _ => bad_response(why),
    }
}
