//! Looks users up in Redis: finds the server of a key, and follows fail-overs and moved cluster slots.

use std::collections::{HashMap, HashSet};
use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{select_ok, try_join_all};
use parking_lot::Mutex;
use portcullis_model::auth::{AuthenticatorKey, Credentials, ProviderError, Reason};
use redis::{Cmd, Value as Reply, from_redis_value};
use tokio::time::{sleep, timeout};

use super::connection::{RedisConnector, last};
use super::pipeline::DEPTH;
use super::reply::provider_error;
use super::settings::{RedisSettings, RedisType};
use super::shard::RedisShard;
use super::slots::{SlotRange, cluster_slots, redirection, slot_of};
use crate::backend::{BackendSettings, Context, Opened, unavailable};
use crate::connections::address::Address;
use crate::connections::pool::ConnectionPool;
use crate::lookups::remote::{LookupResult, RemoteProvider};
use crate::lookups::template::Placeholder;
use crate::resilience::{Lookup, RemoteSettings, TEST_CLIENT, made_up_client};
use crate::settings::placeholders::{constant_warning, foreign_warning};

/// A server with half of the slots has all of these keys in one of 65,536 cases.
const TESTED_KEYS: usize = 16;
/// Maximum number of servers that a command is sent to.
const MAX_ATTEMPTS: usize = 6;
/// Number of cluster servers that are asked for the slots, unless more are configured.
const MAX_ASKED: usize = 16;
/// While a server of a cluster is down, each login of its users fails. The others get requests for the slots only this often.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_millis(250);
/// While a command has no reply, the other servers are asked this often whether one has taken over.
const TAKEOVER_INTERVAL: Duration = Duration::from_millis(500);
/// How long the known master may take to confirm its role. If it is frozen, the sentinels soon name another.
const ROLE_TIMEOUT: Duration = Duration::from_secs(1);

/// The servers of an authenticator. A single server and the master of a Sentinel group own all slots.
pub(super) struct RedisServers {
    settings: RedisSettings,
    connector: RedisConnector,
    /// Connects to sentinels.
    sentinel_connector: RedisConnector,
    slots: Mutex<SlotMap>,
    refreshing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct SlotMap {
    /// Number of refreshes.
    version: u64,
    last_refresh: Option<Instant>,
    /// The first range with a slot counts.
    ranges: Vec<SlotRange>,
    shards: HashMap<Address, Arc<RedisShard>>,
}

struct SlotOwner {
    server: Address,
    /// The version of the slot map that names this server.
    version: u64,
}

impl RedisSettings {
    pub(super) fn lookup_limits(&self) -> RemoteSettings {
        let mut remote = self.remote.clone();
        if self.redis_type == RedisType::Cluster {
            // Each server has `pool_size` places of its own.
            remote.pool_size *= MAX_ASKED;
        } else {
            // This many lookups wait in the pipeline instead of the queue.
            let gathered = remote.max_waiting.min(remote.pool_size * (DEPTH - 1));
            remote.pool_size += gathered;
            remote.max_waiting -= gathered;
        }
        remote
    }
}

impl BackendSettings for RedisSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let remote = self.lookup_limits();
        let hashes = self.hashes.clone();
        let timeout = self.query_timeout;
        let servers = RedisServers::new(*self, context).map_err(unavailable)?;
        RemoteProvider::open(key, servers, &remote, timeout, Some(hashes), context)
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = [self.hashes.warnings(), self.ssl.warnings("ssl", self.ssl.enable)].concat();
        warnings.extend(foreign_warning("cmd", &self.cmd).or_else(|| constant_warning("cmd", &self.command.inputs())));
        warnings
    }
}

impl Lookup for RedisServers {
    type Output = LookupResult;

    fn inputs(&self) -> Vec<Placeholder> {
        self.settings.command.inputs()
    }

    async fn look_up(&self, credentials: &Credentials) -> Result<LookupResult, ProviderError> {
        let algorithm = &self.settings.hashes.password_hash_algorithm;
        let user = self.settings.command.read(self.send(credentials).await?, algorithm)?;
        LookupResult::from_fields(user, "key", &self.settings.hashes, credentials)
    }

    /// Sends the command for an unknown user. What lies under its key does not matter.
    async fn probe(&self) -> Result<(), ProviderError> {
        // An old master can still respond after a fail-over.
        let version = self.slots.lock().version;
        let refreshed = self.refresh(version).await;
        let mut error = match self.send(&Credentials::default()).await {
            Ok(Reply::ServerError(error)) if error.code() != "WRONGTYPE" => provider_error(&error),
            Ok(_) => match self.reach_all().await {
                Ok(()) => return Ok(()),
                Err(error) => error,
            },
            Err(error) => error,
        };
        if self.is_cluster() && refreshed.is_ok() {
            // The other servers of the cluster may work, so the circuit breaker must stay closed.
            error.reason = Reason::BackendBadResponse;
        }
        Err(error)
    }

    /// A server of a cluster answers for its own keys, so one key does not show that it is none. A reader may lack the right to `INFO`.
    async fn test(&self) -> Result<(), ProviderError> {
        if self.is_cluster() {
            return Ok(());
        }
        for number in 0..TESTED_KEYS {
            let client = made_up_client(self, &format!("{TEST_CLIENT}-{number}"));
            if let Reply::ServerError(error) = self.send(&client).await?
                && matches!(error.code(), "MOVED" | "ASK")
            {
                return Err(provider_error(&error));
            }
        }
        Ok(())
    }
}

impl RedisServers {
    /// Reads files, so it must not run on an async thread. Does not connect.
    pub(super) fn new(settings: RedisSettings, context: &Context) -> Result<Self, String> {
        let connector = RedisConnector::new(&settings, context)?;
        let sentinel_password = settings.sentinel_password.resolve(&context.secrets_dir)?;
        Ok(Self {
            sentinel_connector: connector.with_login(&settings.sentinel_username, sentinel_password),
            connector,
            settings,
            slots: Mutex::default(),
            refreshing: tokio::sync::Mutex::default(),
        })
    }

    fn is_cluster(&self) -> bool {
        self.settings.redis_type == RedisType::Cluster
    }

    /// Checks that each server of a cluster replies, if only with a redirection.
    async fn reach_all(&self) -> Result<(), ProviderError> {
        if !self.is_cluster() {
            return Ok(());
        }
        let servers: HashSet<_> = self
            .slots
            .lock()
            .ranges
            .iter()
            .map(|range| range.server.clone())
            .collect();
        let command = &self.settings.command;
        let commands = vec![command.with_key(&command.key(&Credentials::default()))];
        let shards: Vec<_> = servers.iter().map(|server| self.shard(server)).collect();
        try_join_all(shards.iter().map(|shard| shard.run(&commands, None))).await?;
        Ok(())
    }

    /// Sends the command for a client to the server of its key.
    pub(super) async fn send(&self, credentials: &Credentials) -> Result<Reply, ProviderError> {
        let key = self.settings.command.key(credentials);
        let command = self.settings.command.with_key(&key);
        self.send_to_key(&key, command, credentials).await
    }

    pub(super) async fn send_to_key(
        &self,
        key: &[u8],
        command: Cmd,
        credentials: &Credentials,
    ) -> Result<Reply, ProviderError> {
        let slot = slot_of(key);
        let SlotOwner {
            mut server,
            mut version,
        } = self.server_of(slot).await?;
        let mut commands = vec![command.clone()];
        for _ in 0..MAX_ATTEMPTS {
            let shard = self.shard(&server);
            let reply = tokio::select! {
                biased;
                reply = shard.run(&commands, credentials.deadline.of_work().map(Into::into)) => reply,
                () = self.wait_for_takeover(slot, &server) => Err(unavailable(format!("{server}: no reply"))),
            };
            match &reply {
                Ok(Reply::ServerError(error)) if self.is_cluster() => {
                    let Some(target) = redirection(error, &server) else {
                        return reply;
                    };
                    if error.code() == "ASK" {
                        // The slot is being moved: only this command goes to the other server.
                        commands = vec![redis::cmd("ASKING"), command.clone()];
                    } else {
                        self.slots.lock().assign(slot, &target);
                        commands = vec![command.clone()];
                    }
                    server = target;
                }
                Err(error) if error.reason != Reason::BackendBadResponse => {
                    // If no other server has taken over, this error counts.
                    let _refreshed = self.refresh(version).await;
                    let owner = self.server_of(slot).await?;
                    if owner.server == server {
                        return reply;
                    }
                    server = owner.server;
                    version = owner.version;
                    commands = vec![command.clone()];
                }
                _ => return reply,
            }
        }
        let why = format!("slot {slot} of the cluster was redirected {MAX_ATTEMPTS} times");
        Err(unavailable(why))
    }

    /// Returns when another server has the slot. A frozen server causes no error that would tell.
    #[expect(clippy::disallowed_methods, reason = "no server announces a takeover")]
    async fn wait_for_takeover(&self, slot: u16, server: &Address) {
        if self.settings.redis_type == RedisType::Single {
            return pending().await;
        }
        loop {
            let version = self.slots.lock().version;
            sleep(TAKEOVER_INTERVAL).await;
            let _refreshed = self.refresh(version).await;
            if self.server_of(slot).await.is_ok_and(|owner| owner.server != *server) {
                return;
            }
        }
    }

    async fn server_of(&self, slot: u16) -> Result<SlotOwner, ProviderError> {
        if self.slots.lock().version == 0 {
            self.refresh(0).await?;
        }
        let slots = self.slots.lock();
        let range = slots.ranges.iter().find(|range| range.slots.contains(&slot));
        range
            .map(|range| SlotOwner {
                server: range.server.clone(),
                version: slots.version,
            })
            .ok_or_else(|| unavailable(format!("no server of the cluster has slot {slot}")))
    }

    /// Updates the slot map, unless it is newer than `version` or was updated just now. Asks several servers at once, because some can be
    /// down. The first response wins.
    async fn refresh(&self, version: u64) -> Result<(), ProviderError> {
        let _refreshing = self.refreshing.lock().await;
        if self.slots.lock().is_current(version) {
            return Ok(());
        }
        let mut servers = match self.settings.redis_type {
            RedisType::Single => vec![self.settings.server.0.clone()],
            RedisType::Sentinel | RedisType::Cluster => self.settings.servers.to_vec(),
        };
        if self.is_cluster() {
            for SlotRange { server, .. } in &self.slots.lock().ranges {
                if servers.len() < MAX_ASKED && !servers.contains(server) {
                    servers.push(server.clone());
                }
            }
        }
        let requests = servers.iter().map(|server| Box::pin(self.ranges_from(server)));
        let (ranges, _others) = select_ok(requests).await?;
        let mut slots = self.slots.lock();
        slots.version += 1;
        slots.last_refresh = Some(Instant::now());
        slots
            .shards
            .retain(|server, _| ranges.iter().any(|range| range.server == *server));
        slots.ranges = ranges;
        Ok(())
    }

    /// Asks a server of the settings or the cluster who has which slots.
    async fn ranges_from(&self, server: &Address) -> Result<Vec<SlotRange>, ProviderError> {
        match self.settings.redis_type {
            RedisType::Single => Ok(vec![SlotRange::all(server.clone())]),
            RedisType::Sentinel => Ok(vec![SlotRange::all(self.master_from(server).await?)]),
            RedisType::Cluster => {
                let command = redis::cmd("CLUSTER").arg("SLOTS").take();
                let reply = self.ask(&self.connector, server, vec![command]).await?;
                cluster_slots(reply, server)
                    .filter(|ranges| !ranges.is_empty())
                    .ok_or_else(|| unavailable(format!("{server} does not know the slots of its cluster")))
            }
        }
    }

    /// Asks a sentinel for the master, and has the master confirm its role.
    async fn master_from(&self, server: &Address) -> Result<Address, ProviderError> {
        let group = &self.settings.sentinel;
        let mut command = redis::cmd("SENTINEL");
        command.arg("GET-MASTER-ADDR-BY-NAME").arg(group);
        let reply = self.ask(&self.sentinel_connector, server, vec![command]).await?;
        let (host, port) = from_redis_value(reply)
            .map_err(|_| unavailable(format!("the sentinel {server} knows no master named `{group}`")))?;
        let master = Address { host, port };

        // The sentinel can be outdated. Connecting fails if the server is not a master.
        let is_known = self.slots.lock().ranges.iter().any(|range| range.server == master);
        let limit = if is_known {
            ROLE_TIMEOUT
        } else {
            *self.settings.remote.connect_timeout
        };
        let confirmed = timeout(limit, self.ask(&self.connector, &master, Vec::new())).await;
        confirmed.map_err(|_| unavailable(format!("{master}: no reply within {limit:?}")))??;
        Ok(master)
    }

    /// Sends commands on a connection of their own. Requests that are abandoned would close the connections of a shared pool.
    async fn ask(
        &self,
        connector: &RedisConnector,
        server: &Address,
        commands: Vec<Cmd>,
    ) -> Result<Reply, ProviderError> {
        let limit = self.settings.query_timeout;
        let pool = ConnectionPool::new(connector.at(server), &self.settings.remote, limit);
        let Ok(replies) = timeout(*limit, pool.run(&commands)).await else {
            return Err(unavailable(format!("{server}: no reply within {:?}", *limit)));
        };
        match last(replies?) {
            Reply::ServerError(error) => Err(provider_error(&error)),
            reply => Ok(reply),
        }
    }

    fn shard(&self, server: &Address) -> Arc<RedisShard> {
        let new = || RedisShard::new(&self.connector, server, &self.settings);
        let mut slots = self.slots.lock();
        Arc::clone(slots.shards.entry(server.clone()).or_insert_with(|| Arc::new(new())))
    }
}

impl SlotMap {
    fn is_current(&self, version: u64) -> bool {
        let is_recent = |refresh: Instant| refresh.elapsed() < MIN_REFRESH_INTERVAL;
        self.version != version || self.last_refresh.is_some_and(is_recent)
    }

    /// Records that a slot has moved.
    fn assign(&mut self, slot: u16, server: &Address) {
        let slots = slot..=slot;
        self.ranges.retain(|range| range.slots != slots);
        let server = server.clone();
        self.ranges.insert(0, SlotRange { slots, server });
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Instant;

    use portcullis_model::auth::{Credentials, Reason, TestClock};
    use portcullis_model::fields::read;
    use serde_json::json;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::{Lookup as _, MIN_REFRESH_INTERVAL, RedisServers};
    use crate::testing::context;

    #[tokio::test]
    async fn logins_of_a_server_that_is_down_do_not_flood_the_others() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let settings = json!({
            "redis_type": "cluster",
            "servers": listener.local_addr().unwrap().to_string(),
            "cmd": "GET ${username}",
        });
        let requests = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&requests);
        let server = tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                counter.fetch_add(1, Ordering::Relaxed);
                let _request = stream.read(&mut [0; 1024]).await;
                // Nothing listens on port 1.
                let reply = b"*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n$9\r\n127.0.0.1\r\n:1\r\n";
                let _closed = stream.write_all(reply).await;
            }
        });
        let context = context(&Arc::new(TestClock::at(0)), Path::new(""));
        let servers = RedisServers::new(read(&settings).ok().unwrap(), &context).unwrap();
        let started = Instant::now();
        for _ in 0..100 {
            let error = servers.look_up(&Credentials::default()).await.err().unwrap();
            assert_eq!(error.reason, Reason::BackendUnavailable, "{error}");
        }
        let intervals = started.elapsed().as_millis() / MIN_REFRESH_INTERVAL.as_millis();
        assert!(u128::from(requests.load(Ordering::Relaxed)) <= intervals + 1);
        server.abort();
    }
}
