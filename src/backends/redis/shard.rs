//! The connections and places of one Redis server, so that a frozen server of a cluster does not delay the users of the others.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::ProviderError;
use redis::{Cmd, Value as Reply};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::connection::{RedisConnector, last};
use super::pipeline::Pipeline;
use super::settings::{RedisSettings, RedisType};
use crate::backend::unavailable;
use crate::connections::address::Address;
use crate::connections::pool::ConnectionPool;

/// A server that owes a reply for this long is frozen, unless the query timeout is shorter.
const MAX_SILENCE: Duration = Duration::from_secs(1);
/// How often a command that waits for a place checks whether the server is frozen.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct RedisShard {
    address: Address,
    connections: Arc<Pipeline>,
    /// Only the servers of a cluster have places. Otherwise the limits and the circuit breaker of the authenticator are those of its one server.
    places: Option<Semaphore>,
    query_timeout: Duration,
    /// When the first command since the last reply was sent.
    silent_since: Mutex<Option<Instant>>,
}

impl RedisShard {
    pub(super) fn new(connector: &RedisConnector, address: &Address, settings: &RedisSettings) -> Self {
        let is_cluster = settings.redis_type == RedisType::Cluster;
        let pool = ConnectionPool::new(connector.at(address), &settings.remote, settings.query_timeout);
        Self {
            address: address.clone(),
            connections: Pipeline::new(pool, settings.remote.pool_size, *settings.query_timeout),
            places: is_cluster.then(|| Semaphore::new(settings.remote.pool_size)),
            query_timeout: *settings.query_timeout,
            silent_since: Mutex::default(),
        }
    }

    /// Sends commands. While the server is frozen, only those that have a place wait for it; they notice when it is back.
    pub(super) async fn run(&self, commands: &Vec<Cmd>, deadline: Option<Instant>) -> Result<Reply, ProviderError> {
        let Some(places) = &self.places else {
            // Only a cluster needs a second command.
            let command = commands.last().cloned().unwrap_or_default();
            return self.connections.run(command).await;
        };
        let started = Instant::now();
        let mut place = pin!(places.acquire());
        let _place = loop {
            match timeout(CHECK_INTERVAL, &mut place).await {
                Ok(place) => break place,
                Err(_elapsed) => self.check_silence()?,
            }
        };
        self.silent_since.lock().get_or_insert_with(Instant::now);
        // Fails before the lookup times out, because timeouts would open the circuit breaker for the whole cluster.
        let left = deadline.map_or(self.query_timeout, |end| end.saturating_duration_since(started));
        let earliest_failure = started + left.min(self.query_timeout) * 3 / 4;
        tokio::select! {
            reply = self.connections.pool.run(commands) => {
                *self.silent_since.lock() = None;
                reply.map(last)
            }
            error = self.wait_until_frozen(earliest_failure) => Err(error),
        }
    }

    #[expect(clippy::disallowed_methods, reason = "a frozen server causes no event to wait for")]
    async fn wait_until_frozen(&self, earliest: Instant) -> ProviderError {
        sleep_until(earliest).await;
        loop {
            if let Err(error) = self.check_silence() {
                return error;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    fn check_silence(&self) -> Result<(), ProviderError> {
        let silence = self.silent_since.lock().map_or(Duration::ZERO, |since| since.elapsed());
        if silence < MAX_SILENCE.min(self.query_timeout / 2) {
            return Ok(());
        }
        Err(unavailable(format!("{}: no reply for {silence:.1?}", self.address)))
    }
}
