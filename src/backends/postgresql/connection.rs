//! Connections to PostgreSQL, directly or through a pooler such as PgBouncer.
//!
//! A pooler shares each session among its clients. So a connection that does not end at the server itself changes no setting of its session
//! and leaves no prepared statement there.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join;
use portcullis_model::text::deepest_cause;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{Client, Config, Error, NoTls, Statement};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::task::AbortOnDropHandle;

use super::blocking::poll_on_blocking_threads;
use super::settings::PostgreSqlSettings;
use super::value::is_readable;
use crate::Context;
use crate::connections::address::Address;
use crate::connections::ssl::explain_tls_error;
use crate::sql::{SqlColumn, SqlSettings};

/// How long a dropped connection may take to send its last message.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The statements that the driver has prepared in this transaction. It names them `s1`, `s2` and so on.
const OWN_STATEMENTS: &str =
    "SELECT name FROM pg_prepared_statements WHERE prepare_time >= now() AND name ~ '^s[0-9]+$'";

pub(super) struct PostgreSqlServer {
    address: Address,
    tls: Option<PostgreSqlTls>,
    config: Config,
    /// Whether a pooler has refused a transaction.
    has_no_transactions: AtomicBool,
}

#[derive(Clone)]
struct PostgreSqlTls {
    connector: MakeRustlsConnect,
    /// The name that is sent, and expected in the certificate.
    server_name: String,
}

pub(super) struct PostgreSqlConnection {
    /// The client is dropped before `closer`, so that the driver sends its last message.
    pub(super) client: Client,
    local_port: u16,
    /// Whether the query runs as a prepared statement.
    pub(super) prepares: bool,
    /// The columns of the query, if it is not prepared. Empty if they are unknown.
    pub(super) columns: Vec<SqlColumn>,
    /// Starts a transaction with a time limit for abandoned statements, if the session has none.
    begin: Option<String>,
    closer: Closer,
}

/// Closes the socket when it is dropped.
struct Closer {
    task: Option<AbortOnDropHandle<()>>,
    is_running: bool,
}

impl PostgreSqlServer {
    /// Reads files, so it must not run on an async thread.
    pub(super) fn new(settings: &PostgreSqlSettings, context: &Context) -> Result<Self, String> {
        let PostgreSqlSettings { server, username, sql } = settings;
        let mut config = Config::new();
        config
            .dbname(&sql.database)
            .user(username)
            .application_name("portcullis");
        if !sql.password.is_empty() {
            config.password(sql.password.resolve(&context.secrets_dir)?.expose());
        }
        let mut tls = None;
        config.ssl_mode(SslMode::Disable);
        if sql.ssl.enable {
            config.ssl_mode(SslMode::Require);
            let material = sql.ssl.material(&context.secrets_dir)?;
            let server_name = material.valid_server_name().unwrap_or(&server.host).to_owned();
            tls = Some(PostgreSqlTls {
                connector: MakeRustlsConnect::new(material.client_config()?),
                server_name,
            });
        }
        Ok(Self {
            address: server.0.clone(),
            tls,
            config,
            has_no_transactions: AtomicBool::new(false),
        })
    }

    pub(super) async fn connect(&self, settings: &SqlSettings) -> Result<PostgreSqlConnection, String> {
        let mut connection = self.open().await?;
        let limit = format!("statement_timeout = {}", settings.query_timeout.as_millis());
        let is_direct = is_direct(&connection.client, connection.local_port)
            .await
            .map_err(failure)?;
        if is_direct {
            let set = format!("SET {limit}");
            run_if_supported(&connection.client, &set).await.map_err(failure)?;
            connection.prepares = !settings.disable_prepared_statements;
        }

        if !connection.prepares && !self.has_no_transactions.load(Ordering::Relaxed) {
            let begin = format!("BEGIN; SET LOCAL {limit}");
            let described = describe(&connection.client, &begin, settings.statement.text()).await;
            match described {
                Ok(Some(columns)) => {
                    connection.columns = columns;
                    if !is_direct {
                        connection.begin = Some(begin);
                    }
                }
                Ok(None) => {}
                // PgBouncer has closed the connection.
                Err(error) if deepest_cause(&error).contains("statement pooling") => {
                    self.has_no_transactions.store(true, Ordering::Relaxed);
                    connection = self.open().await?;
                }
                Err(error) => return Err(failure(error)),
            }
        }
        Ok(connection)
    }

    /// Connects and logs in.
    async fn open(&self) -> Result<PostgreSqlConnection, String> {
        let stream = self.address.connect().await.map_err(|error| error.to_string())?;
        let local_port = stream.local_addr().map_err(|error| error.to_string())?.port();
        let config = self.config.clone();
        let tls = self.tls.clone();
        // The driver hashes the password for SCRAM while it is polled, with as many iterations as the server demands.
        let (client, task) = poll_on_blocking_threads(async move {
            let Some(mut tls) = tls else {
                let (client, connection) = config.connect_raw(stream, NoTls).await?;
                return Ok((client, tokio::spawn(async { drop(connection.await) })));
            };
            let Ok(tls) = MakeTlsConnect::<TcpStream>::make_tls_connect(&mut tls.connector, &tls.server_name);
            let (client, connection) = config.connect_raw(stream, tls).await?;
            Ok((client, tokio::spawn(async { drop(connection.await) })))
        })
        .await
        .map_err(failure)?;
        let closer = Closer {
            task: Some(AbortOnDropHandle::new(task)),
            is_running: false,
        };
        Ok(PostgreSqlConnection {
            client,
            local_port,
            prepares: false,
            columns: Vec::new(),
            begin: None,
            closer,
        })
    }
}

impl PostgreSqlConnection {
    /// Sends a request within the time limit. The driver sends each request when it is first polled, so the transaction needs no round
    /// trips of its own.
    pub(super) async fn with_time_limit<T>(&self, request: impl Future<Output = T>) -> T {
        let Some(begin) = &self.begin else {
            return request.await;
        };
        let send = |statement: &str| {
            let _unanswered = self.client.batch_execute(statement).now_or_never();
        };
        send(begin);
        let (response, ()) = join(request, async { send("COMMIT") }).await;
        response
    }

    /// Notes whether the server is working on a statement.
    pub(super) fn set_running(&mut self, is_running: bool) {
        self.closer.is_running = is_running;
    }
}

impl Drop for Closer {
    fn drop(&mut self) {
        // A running statement would delay the last message.
        if self.is_running {
            return;
        }
        if let Some(task) = self.task.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async { timeout(CLOSE_TIMEOUT, task).await.is_ok() });
        }
    }
}

/// Whether the server sees the port of this node. If a proxy or NAT changes it, a pooler cannot be ruled out.
async fn is_direct(client: &Client, port: u16) -> Result<bool, Error> {
    match client.query_typed_one("SELECT inet_client_port()", &[]).await {
        Ok(row) => Ok(row.try_get::<_, i32>(0).is_ok_and(|seen| seen == i32::from(port))),
        Err(error) if is_refusal(&error) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Prepares the query once, so that the driver learns its types. It looks up enums and other custom types with prepared statements, which
/// work behind a pooler only within a transaction. `None` if the server does not support `begin`.
async fn describe(client: &Client, begin: &str, query: &str) -> Result<Option<Vec<SqlColumn>>, Error> {
    if !run_if_supported(client, begin).await? {
        run_if_supported(client, "ROLLBACK").await?;
        return Ok(None);
    }
    let described = async {
        let columns = columns_of(&client.prepare(query).await?);
        for row in client.query_typed(OWN_STATEMENTS, &[]).await? {
            let name: String = row.try_get(0)?;
            client.batch_execute(&format!("DEALLOCATE {name}")).await?;
        }
        Ok::<_, Error>(columns)
    };
    let columns = match described.await {
        Ok(columns) => columns,
        // A mistake in the query is reported when it runs.
        Err(error) if is_refusal(&error) => Vec::new(),
        Err(error) => return Err(error),
    };
    client.batch_execute("ROLLBACK").await?;
    Ok(Some(columns))
}

/// Other servers that speak this protocol lack some functions and settings.
async fn run_if_supported(client: &Client, statements: &str) -> Result<bool, Error> {
    match client.batch_execute(statements).await {
        Err(error) if is_refusal(&error) => Ok(false),
        result => result.map(|()| true),
    }
}

pub(super) fn columns_of(statement: &Statement) -> Vec<SqlColumn> {
    let columns = statement.columns().iter().map(|column| SqlColumn {
        name: column.name().to_owned(),
        unreadable_type: (!is_readable(column.type_())).then(|| column.type_().name().to_owned()),
    });
    columns.collect()
}

/// Whether the server has refused a statement, and the connection can be used again.
fn is_refusal(error: &Error) -> bool {
    let code = error.code().map(|state| state.code());
    // The class 08 has the errors of connections, and 57P those of a server that ends the session.
    code.is_some_and(|code| !code.starts_with("08") && !code.starts_with("57P"))
}

fn failure(error: Error) -> String {
    let cause = deepest_cause(&error);
    // The driver's error has no kind.
    if cause.contains("iteration count exceeds") {
        return format!("{cause}: set the role's password again with `scram_iterations` of at most 100000");
    }
    explain_tls_error(cause)
}
