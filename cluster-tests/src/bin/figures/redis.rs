//! Logins and rules with Redis.

use std::time::Duration;

use anyhow::Result;
use cluster_tests::servers::Redis;
use futures_util::future::try_join_all;
use redis::aio::MultiplexedConnection;
use serde_json::json;

use crate::fleet::{Fleet, name, salt};
use crate::lookups::{Lookup, POOL, compare, hash};
use crate::rule_sources::{self, LookupSettings, OWN_TOPICS};
use crate::table::Table;

const FIELDS: [&str; 3] = ["password_hash", "salt", "is_superuser"];

/// Logins with a SHA-256 hash in a Redis hash.
pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let server = Redis::start().await?;
    let (fleet, mut inserts) = (Fleet::of_at_most(users), redis::pipe());
    for user in 0..fleet.size() {
        let fields = [("password_hash", hash(&salt(user))), ("salt", salt(user))];
        inserts.hset_multiple(format!("mqtt:{}", name(user)), &fields).ignore();
        inserts
            .hset(format!("mqtt:acl:{}", name(user)), OWN_TOPICS, "all")
            .ignore();
    }
    inserts.exec(&mut server.client()?.get_connection()?)?;
    let command = format!("HMGET mqtt:${{username}} {}", FIELDS.join(" "));
    let overrides = json!({"cmd": command, "pool_size": POOL});
    let lookups = LookupSettings {
        of_users: overrides.clone(),
        of_rules: json!({"cmd": "HGETALL mqtt:acl:${username}", "pool_size": POOL}),
    };
    rule_sources::measure(table, span, &server, users, &lookups).await?;
    compare(table, span, (&server, fleet), overrides, async || {
        connections(&server).await
    })
    .await
}

/// The connection of one task.
struct RedisConnection(MultiplexedConnection);

/// The same command and number of connections as the node.
async fn connections(server: &Redis) -> Result<Vec<RedisConnection>> {
    let client = server.client()?;
    let connections = (0..POOL).map(|_| client.get_multiplexed_async_connection());
    Ok(try_join_all(connections)
        .await?
        .into_iter()
        .map(RedisConnection)
        .collect())
}

impl Lookup for RedisConnection {
    async fn look_up(&self, name: String) -> Result<(String, String)> {
        let mut command = redis::cmd("HMGET");
        command.arg(format!("mqtt:{name}")).arg(&FIELDS);
        let mut connection = self.0.clone();
        let (stored, salt, _): (String, String, Option<String>) = command.query_async(&mut connection).await?;
        Ok((stored, salt))
    }
}
