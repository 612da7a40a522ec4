//! A pool of idle connections to a backend. Its callers limit how many are open at once.

use std::future::Future;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{FailureScope, ProviderError, Reason};
use tokio::time::{Instant, timeout};

use crate::resilience::{LookupTimeout, RemoteSettings};

/// How long a connection is used at most. A server that was replaced, in DNS or behind a balancer, can keep answering with old data.
pub(crate) const MAX_CONNECTION_AGE: Duration = Duration::from_secs(30);

/// Opens connections and runs queries on them.
pub(crate) trait Connector: Send + Sync + 'static {
    /// Dropping a connection closes it, even during a query.
    type Connection: Send + 'static;
    type Query: Sync;
    type Output: Send;

    /// Connects and logs in. Errors must not contain secrets.
    fn connect(&self) -> impl Future<Output = Result<Self::Connection, String>> + Send;

    fn run(
        &self,
        connection: &mut Self::Connection,
        query: &Self::Query,
    ) -> impl Future<Output = Result<Self::Output, QueryError>> + Send;

    /// Whether the connection can run another query.
    fn is_usable(connection: &Self::Connection) -> bool;
}

/// Why a query has no output.
pub(crate) enum QueryError {
    /// The connection cannot be used again.
    ConnectionLost(String),
    /// The server has refused the query, or its response cannot be used. The connection is fine.
    Failed(ProviderError),
}

impl QueryError {
    pub(crate) fn bad_response(why: impl Into<String>) -> Self {
        Self::Failed(ProviderError::new(Reason::BackendBadResponse, why))
    }

    /// Any client can cause the error with its names, so it says nothing about the server.
    pub(crate) fn caused_by_client(self) -> Self {
        match self {
            Self::Failed(error) => Self::Failed(error.about(FailureScope::Login)),
            lost @ Self::ConnectionLost(_) => lost,
        }
    }
}

impl From<QueryError> for ProviderError {
    fn from(error: QueryError) -> Self {
        match error {
            QueryError::ConnectionLost(why) => Self::new(Reason::BackendUnavailable, why),
            QueryError::Failed(error) => error,
        }
    }
}

pub(crate) struct ConnectionPool<C: Connector> {
    pub(crate) connector: C,
    idle: Mutex<Vec<PooledConnection<C>>>,
    max_idle: usize,
    connect_timeout: Duration,
    /// A query that is dropped sooner says nothing about the server: its caller has given up.
    stall_time: Duration,
}

struct PooledConnection<C: Connector> {
    connection: C::Connection,
    expires_at: Instant,
}

/// Closes all idle connections when a query is dropped after a long wait: if the server or the network hangs, they are broken too.
struct CloseOnStall<'a, C: Connector> {
    pool: &'a ConnectionPool<C>,
    is_finished: bool,
    started: Instant,
}

impl<C: Connector> Drop for CloseOnStall<'_, C> {
    fn drop(&mut self) {
        if !self.is_finished && self.started.elapsed() >= self.pool.stall_time {
            self.pool.close_idle();
        }
    }
}

impl<C: Connector> ConnectionPool<C> {
    pub(crate) fn new(connector: C, settings: &RemoteSettings, query_timeout: LookupTimeout) -> Self {
        Self {
            connector,
            idle: Mutex::default(),
            max_idle: settings.pool_size,
            connect_timeout: *settings.connect_timeout,
            // A lookup does not get the whole timeout if it has waited in the queue, or tests an unavailable backend.
            stall_time: *query_timeout / 3,
        }
    }

    /// Runs a query on an idle connection or a new one. If the idle one is lost, because the server has restarted or closed it, the query
    /// runs again on a new one.
    pub(crate) async fn run(&self, query: &C::Query) -> Result<C::Output, ProviderError> {
        let mut guard = CloseOnStall {
            pool: self,
            is_finished: false,
            started: Instant::now(),
        };
        let output = self.run_with_retry(query).await;
        guard.is_finished = true;
        output
    }

    async fn run_with_retry(&self, query: &C::Query) -> Result<C::Output, ProviderError> {
        if let Some(connection) = self.take_idle() {
            match self.run_on(connection, query).await {
                // The other idle connections are probably lost too.
                Err(QueryError::ConnectionLost(_)) => self.close_idle(),
                other => return other.map_err(ProviderError::from),
            }
        }
        // The box keeps the future of a lookup small.
        let connection = Box::pin(self.connect()).await?;
        self.run_on(connection, query).await.map_err(ProviderError::from)
    }

    /// Takes the connection that was used last, so that surplus connections expire. Closes the expired ones.
    fn take_idle(&self) -> Option<PooledConnection<C>> {
        let now = Instant::now();
        let mut idle = self.idle.lock();
        let expired: Vec<_> = idle.extract_if(.., |pooled| pooled.expires_at <= now).collect();
        let last = idle.pop();
        drop(idle);
        drop(expired);
        last
    }

    async fn connect(&self) -> Result<PooledConnection<C>, ProviderError> {
        // Connections that were opened together do not expire together.
        let random_fraction = f64::from(getrandom::u32().unwrap_or(0)) / f64::from(u32::MAX);
        let lifetime = MAX_CONNECTION_AGE.mul_f64(1.0 - random_fraction / 4.0);
        match timeout(self.connect_timeout, self.connector.connect()).await {
            Ok(Ok(connection)) => Ok(PooledConnection {
                connection,
                expires_at: Instant::now() + lifetime,
            }),
            Ok(Err(why)) => Err(ProviderError::new(Reason::BackendUnavailable, why)),
            Err(_) => {
                let why = format!("no connection within {:?}", self.connect_timeout);
                Err(ProviderError::new(Reason::BackendTimeout, why))
            }
        }
    }

    async fn run_on(&self, mut pooled: PooledConnection<C>, query: &C::Query) -> Result<C::Output, QueryError> {
        let output = self.connector.run(&mut pooled.connection, query).await;
        if !matches!(output, Err(QueryError::ConnectionLost(_))) && C::is_usable(&pooled.connection) {
            self.put_back(pooled);
        }
        output
    }

    fn put_back(&self, connection: PooledConnection<C>) {
        let mut idle = self.idle.lock();
        if idle.len() < self.max_idle {
            idle.push(connection);
        }
    }

    fn close_idle(&self) {
        let closed = std::mem::take(&mut *self.idle.lock());
        // The lock is released first, because closing can take time.
        drop(closed);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::time::Duration;

    use portcullis_model::auth::{ProviderError, Reason};

    use super::{ConnectionPool, Connector, LookupTimeout, MAX_CONNECTION_AGE, QueryError, RemoteSettings};

    /// Numbers its connections. Those up to `lost` are lost.
    #[derive(Default)]
    struct TestConnector {
        connections: AtomicU32,
        lost: AtomicU32,
        is_refused: bool,
    }

    enum TestQuery {
        Number,
        Refused,
        Last,
        Hang,
    }

    struct TestConnection {
        number: u32,
        is_usable: bool,
    }

    impl Connector for TestConnector {
        type Connection = TestConnection;
        type Query = TestQuery;
        type Output = u32;

        async fn connect(&self) -> Result<TestConnection, String> {
            if self.is_refused {
                return Err("refused".to_owned());
            }
            Ok(TestConnection {
                number: self.connections.fetch_add(1, Ordering::Relaxed) + 1,
                is_usable: true,
            })
        }

        async fn run(&self, connection: &mut TestConnection, query: &TestQuery) -> Result<u32, QueryError> {
            if connection.number <= self.lost.load(Ordering::Relaxed) {
                return Err(QueryError::ConnectionLost("lost".to_owned()));
            }
            match query {
                TestQuery::Number => Ok(connection.number),
                TestQuery::Refused => {
                    let error = ProviderError::new(Reason::BackendBadResponse, "refused");
                    Err(QueryError::Failed(error))
                }
                TestQuery::Last => {
                    connection.is_usable = false;
                    Ok(connection.number)
                }
                TestQuery::Hang => std::future::pending().await,
            }
        }

        fn is_usable(connection: &TestConnection) -> bool {
            connection.is_usable
        }
    }

    fn pool(connector: TestConnector) -> ConnectionPool<TestConnector> {
        ConnectionPool::new(connector, &RemoteSettings::default(), LookupTimeout::default())
    }

    #[tokio::test]
    async fn connections_are_used_again_while_they_are_usable() {
        let pool = pool(TestConnector::default());
        for query in [TestQuery::Number, TestQuery::Last] {
            assert_eq!(pool.run(&query).await.unwrap(), 1);
        }
        assert_eq!(pool.run(&TestQuery::Number).await.unwrap(), 2);
        let error = pool.run(&TestQuery::Refused).await.unwrap_err();
        assert_eq!(error.reason, Reason::BackendBadResponse);
        assert_eq!(pool.run(&TestQuery::Number).await.unwrap(), 2);
    }

    #[tokio::test]
    async fn a_query_is_repeated_if_an_idle_connection_is_lost_but_not_if_a_new_one_is() {
        let pool = pool(TestConnector::default());
        pool.run(&TestQuery::Number).await.unwrap();
        pool.connector.lost.store(1, Ordering::Relaxed);
        assert_eq!(pool.run(&TestQuery::Number).await.unwrap(), 2);
        pool.connector.lost.store(9, Ordering::Relaxed);
        let error = pool.run(&TestQuery::Number).await.unwrap_err();
        assert_eq!((error.reason, &*error.detail), (Reason::BackendUnavailable, "lost"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_dropped_query_closes_its_connection_and_after_a_timeout_the_idle_ones() {
        for (waited, next) in [(Duration::from_millis(300), 1), (*LookupTimeout::default(), 3)] {
            let pool = pool(TestConnector::default());
            for connection in [pool.connect().await, pool.connect().await] {
                pool.put_back(connection.unwrap());
            }
            let dropped = tokio::time::timeout(waited, pool.run(&TestQuery::Hang)).await;
            assert!(dropped.is_err());
            assert_eq!(pool.run(&TestQuery::Number).await.unwrap(), next, "{waited:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_is_always_in_use_is_replaced_at_its_maximum_age() {
        let pool = pool(TestConnector::default());
        for number in [1, 1, 1, 2] {
            assert_eq!(pool.run(&TestQuery::Number).await.unwrap(), number);
            tokio::time::advance(MAX_CONNECTION_AGE / 3).await;
        }
    }

    #[tokio::test]
    async fn the_error_of_a_refused_connection_is_returned() {
        let pool = pool(TestConnector {
            is_refused: true,
            ..TestConnector::default()
        });
        let error = pool.run(&TestQuery::Number).await.unwrap_err();
        assert_eq!((error.reason, &*error.detail), (Reason::BackendUnavailable, "refused"));
    }
}
