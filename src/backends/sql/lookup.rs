//! Looks users up with a SQL query, whatever the driver.

use std::future::Future;

use jiff::civil::DateTime;
use portcullis_model::auth::{AuthenticatorKey, Credentials, ProviderError};

use super::row::{RowKind, SqlColumn, SqlRows, check_password_column, local_time};
use super::rules::SqlRules;
use super::settings::SqlSettings;
use crate::backend::{Context, Opened};
use crate::connections::pool::{ConnectionPool, Connector, QueryError};
use crate::lookups::account::unix_time;
use crate::lookups::remote::{LookupResult, RemoteProvider};
use crate::lookups::spelling::other_spellings;
use crate::lookups::template::{Placeholder, distinct};
use crate::resilience::Lookup;
use crate::sources::RuleProvider;

/// The driver of one database, with the settings of one authenticator.
pub(crate) trait SqlDriver: Send + Sync + 'static {
    /// Dropping a connection closes it, even during a query.
    type Connection: Send + 'static;
    type Statement: Send + Sync;

    fn settings(&self) -> &SqlSettings;

    /// Connects and logs in. Errors must not contain secrets.
    fn connect(&self) -> impl Future<Output = Result<Self::Connection, String>> + Send;

    /// Whether statements are prepared on this connection.
    fn prepares(&self, _connection: &Self::Connection) -> bool {
        !self.settings().disable_prepared_statements
    }

    /// Prepares the query, and closes the previous statement.
    fn prepare(
        &self,
        connection: &mut Self::Connection,
        previous: Option<Self::Statement>,
    ) -> impl Future<Output = Result<PreparedStatement<Self::Statement>, QueryError>> + Send;

    /// Runs the prepared statement, or the query as it is. `None`: the statement must be prepared again.
    fn select(
        &self,
        connection: &mut Self::Connection,
        statement: Option<&Self::Statement>,
        values: &[String],
        purpose: QueryPurpose,
    ) -> impl Future<Output = Result<Option<SqlRows>, QueryError>> + Send;

    /// Asks the server for the seconds since 1970 of a time in the zone of the session. Only the server knows the rules of that zone.
    fn unix_seconds(
        &self,
        connection: &mut Self::Connection,
        time: DateTime,
    ) -> impl Future<Output = Result<i64, QueryError>> + Send;
}

/// Why a query runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueryPurpose {
    Login,
    Rules,
    /// All values are empty.
    Probe,
}

impl QueryPurpose {
    /// Whether an error only says that the empty values of a probe fit no user: it is about data, or a procedure has raised it.
    pub(crate) fn expects(self, sql_state: &str, values: &[String]) -> bool {
        const CLASSES: [&str; 6] = [
            "02", // no data
            "21", // cardinality violation
            "22", // data exception
            "23", // integrity constraint violation
            "45", // unhandled user-defined exception
            "P0", // PL/pgSQL error
        ];
        self == Self::Probe && !values.is_empty() && CLASSES.into_iter().any(|class| sql_state.starts_with(class))
    }
}

pub(crate) struct PreparedStatement<S> {
    pub(crate) statement: S,
    /// Number of parameters that the database sees.
    pub(crate) parameters: usize,
    pub(crate) columns: Vec<SqlColumn>,
}

pub(crate) fn open<D: SqlDriver>(key: &AuthenticatorKey, driver: D, context: &Context) -> Opened {
    let SqlSettings {
        remote,
        hashes,
        query_timeout,
        statement,
        row_kind,
        ..
    } = driver.settings().clone();
    let pool = ConnectionPool::new(SqlConnector { driver }, &remote, query_timeout);
    if let RowKind::Rule(format) = row_kind {
        let rules = SqlRules {
            pool,
            format,
            parameters: statement.placeholders().to_vec(),
        };
        return RuleProvider::open(key, rules, &remote, query_timeout, context);
    }
    RemoteProvider::open(key, pool, &remote, query_timeout, Some(hashes), context)
}

pub(super) struct SqlConnector<D> {
    pub(super) driver: D,
}

pub(super) struct SqlConnection<D: SqlDriver> {
    connection: D::Connection,
    prepared: Option<PreparedStatement<D::Statement>>,
    has_unread_rows: bool,
}

pub(super) enum SqlRequest {
    /// Selects the user with these values.
    User(Vec<String>),
    /// Selects the rules of the client with these values.
    Rules(Vec<String>),
    /// Checks that the query can run, and returns a password. The result is empty.
    Probe,
}

impl<D: SqlDriver> SqlConnector<D> {
    /// Keeps even a statement that cannot be used. Otherwise each login would leave another one open, until the database refuses more.
    async fn prepare(&self, connection: &mut SqlConnection<D>) -> Result<(), QueryError> {
        let previous = connection.prepared.take().map(|prepared| prepared.statement);
        // The box keeps the future of a lookup small.
        let prepared = Box::pin(self.driver.prepare(&mut connection.connection, previous));
        connection.prepared = Some(prepared.await?);
        Ok(())
    }

    /// Fails if the database sees other parameters than the settings have.
    fn check_parameters(&self, prepared: Option<&PreparedStatement<D::Statement>>) -> Result<(), QueryError> {
        let placeholders = self.driver.settings().statement.placeholders().len();
        match prepared.map(|prepared| prepared.parameters) {
            Some(parameters) if parameters != placeholders => Err(QueryError::bad_response(format!(
                "the query has {placeholders} placeholders, but the database sees {parameters}"
            ))),
            _ => Ok(()),
        }
    }

    async fn select(
        &self,
        connection: &mut SqlConnection<D>,
        values: &[String],
        purpose: QueryPurpose,
    ) -> Result<SqlRows, QueryError> {
        if connection.prepared.is_none() && self.driver.prepares(&connection.connection) {
            self.prepare(connection).await?;
        }
        // A statement that the server has lost gets a second attempt.
        for _ in 0..2 {
            self.check_parameters(connection.prepared.as_ref())?;
            let statement = connection.prepared.as_ref().map(|prepared| &prepared.statement);
            let selected = self
                .driver
                .select(&mut connection.connection, statement, values, purpose)
                .await?;
            if let Some(rows) = selected {
                connection.has_unread_rows = rows.has_more;
                return Ok(rows);
            }
            self.prepare(connection).await?;
        }
        let why = "the database does not keep prepared statements";
        Err(QueryError::ConnectionLost(why.to_owned()))
    }

    async fn select_user(&self, connection: &mut SqlConnection<D>, values: &[String]) -> Result<SqlRows, QueryError> {
        let mut rows = self.select(connection, values, QueryPurpose::Login).await?;
        if let Some(Ok(row)) = &mut rows.first
            && let Some(expire_at) = row.get_mut("expire_at")
            && let Some(time) = local_time(expire_at)
        {
            let seconds = if time.year() < 1970 {
                0
            } else {
                Box::pin(self.driver.unix_seconds(&mut connection.connection, time)).await?
            };
            *expire_at = unix_time(seconds);
        }
        Ok(rows)
    }

    /// Prepares the statement again, to detect table changes. Then runs it, because servers check privileges only at that point.
    async fn probe(&self, connection: &mut SqlConnection<D>) -> Result<(), QueryError> {
        let statement = &self.driver.settings().statement;
        if self.driver.prepares(&connection.connection) {
            self.prepare(connection).await?;
            self.check_parameters(connection.prepared.as_ref())?;
        }
        // The columns of a procedure are known only when it runs.
        if !statement.is_call()
            && let Some(prepared) = &connection.prepared
        {
            self.driver.settings().row_kind.check_columns(&prepared.columns)?;
        }
        let values = vec![String::new(); statement.placeholders().len()];
        let rows = self.select(connection, &values, QueryPurpose::Probe).await?;
        if !rows.columns.is_empty() {
            return self.driver.settings().row_kind.check_columns(&rows.columns);
        }
        match rows.first {
            Some(row) => check_password_column(&row.map_err(QueryError::Failed)?),
            None => Ok(()),
        }
    }
}

impl<D: SqlDriver> Connector for SqlConnector<D> {
    type Connection = SqlConnection<D>;
    type Query = SqlRequest;
    type Output = SqlRows;

    async fn connect(&self) -> Result<SqlConnection<D>, String> {
        Ok(SqlConnection {
            connection: self.driver.connect().await?,
            prepared: None,
            has_unread_rows: false,
        })
    }

    async fn run(&self, connection: &mut SqlConnection<D>, request: &SqlRequest) -> Result<SqlRows, QueryError> {
        match request {
            SqlRequest::User(values) => self.select_user(connection, values).await,
            SqlRequest::Rules(values) => self.select(connection, values, QueryPurpose::Rules).await,
            SqlRequest::Probe => Box::pin(self.probe(connection)).await.map(|()| SqlRows::default()),
        }
    }

    fn is_usable(connection: &SqlConnection<D>) -> bool {
        !connection.has_unread_rows
    }
}

impl<D: SqlDriver> Lookup for ConnectionPool<SqlConnector<D>> {
    type Output = LookupResult;

    fn inputs(&self) -> Vec<Placeholder> {
        distinct(self.connector.driver.settings().statement.placeholders().iter())
    }

    async fn look_up(&self, credentials: &Credentials) -> Result<LookupResult, ProviderError> {
        let settings = self.connector.driver.settings();
        let Some(values) = settings.statement.values(credentials) else {
            return Ok(LookupResult::impossible(credentials));
        };
        let SqlRows { first, count, .. } = self.run(&SqlRequest::User(values)).await?;
        if count > 1 {
            let note = || format!("the query returned {count} rows, only the first is used");
            credentials.trace.note(note);
        }
        let mut row = first.transpose()?;
        let inputs = settings.statement.placeholders();
        let names = row
            .as_mut()
            .map(|row| settings.name_columns.take(row, inputs, credentials));
        let mut found = LookupResult::from_fields(row, "row", &settings.hashes, credentials)?;
        if let LookupResult::Account(account) = &mut found
            && let Some(names) = names
        {
            account.refusal = settings.name_matching().refusal(&names, credentials);
            account.identity.stored_spellings = other_spellings(&names, credentials);
        }
        Ok(found)
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        self.run(&SqlRequest::Probe).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::{
        ConnectionPool, DateTime, PreparedStatement, QueryError, QueryPurpose, SqlConnector, SqlDriver, SqlRequest,
        SqlRows, SqlSettings,
    };

    /// Counts open statements, and sees a parameter that the settings do not have.
    #[derive(Default)]
    struct TestDriver {
        settings: SqlSettings,
        open_statements: AtomicUsize,
    }

    impl SqlDriver for TestDriver {
        type Connection = ();
        type Statement = ();

        fn settings(&self) -> &SqlSettings {
            &self.settings
        }

        async fn connect(&self) -> Result<(), String> {
            Ok(())
        }

        async fn prepare(&self, (): &mut (), previous: Option<()>) -> Result<PreparedStatement<()>, QueryError> {
            if previous.is_none() {
                self.open_statements.fetch_add(1, Ordering::Relaxed);
            }
            Ok(PreparedStatement {
                statement: (),
                parameters: 1,
                columns: Vec::new(),
            })
        }

        async fn select(
            &self,
            (): &mut (),
            _: Option<&()>,
            _: &[String],
            _: QueryPurpose,
        ) -> Result<Option<SqlRows>, QueryError> {
            panic!("the statement has other parameters");
        }

        async fn unix_seconds(&self, (): &mut (), _: DateTime) -> Result<i64, QueryError> {
            panic!("there is no row");
        }
    }

    #[tokio::test]
    async fn a_query_with_unexpected_parameters_leaves_no_statements_open() {
        let driver = TestDriver::default();
        let pool = ConnectionPool::new(SqlConnector { driver }, &Default::default(), Default::default());
        for _ in 0..3 {
            for request in [SqlRequest::User(Vec::new()), SqlRequest::Probe] {
                let error = pool.run(&request).await.err().unwrap();
                assert!(error.detail.contains("the database sees 1"), "{error}");
            }
        }
        assert_eq!(pool.connector.driver.open_statements.load(Ordering::Relaxed), 1);
    }
}
