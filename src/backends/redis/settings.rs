//! Settings of Redis.

use portcullis_model::fields::{
    DependentField, Fields, KEEPS_SECRETS, Violation, check_dependent, marked, nested, required, section,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::command::RedisCommand;
use crate::connections::address::{ServerAddress, ServerAddresses};
use crate::connections::ssl::Ssl;
use crate::passwords::check::HashSettings;
use crate::resilience::{LookupTimeout, RemoteSettings};
use crate::secrets::values::SecretSource;
use crate::settings::expected;

/// # Redis
/// Users in one server, behind Sentinel, or in a cluster.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = required(&["cmd"]), transform = marked(KEEPS_SECRETS, &["cmd"]))]
#[schemars(transform = section("Connections", &["query_timeout"]))]
#[schemars(extend(
    "x-summary" = "Reads users from hashes",
    "x-basic" = [
        "redis_type", "server", "servers", "sentinel", "username", "password", "ssl.enable", "cmd", "password_hash_algorithm",
    ],
    "x-expects" = expected::account("Fields"),
    "examples" = [{
        "server": "redis.internal:6379", "password": "file:redis-password",
        "cmd": "HMGET mqtt_user:${username} password_hash salt is_superuser",
        "password_hash_algorithm": {"name": "sha256", "salt_position": "suffix"},
    }],
    "x-initial" = {"cmd": "HMGET mqtt_user:${username} password_hash salt is_superuser"},
    "x-when" = {
        "server": {"redis_type": ["single"]},
        "servers": {"redis_type": ["sentinel", "cluster"]},
        "sentinel": {"redis_type": ["sentinel"]},
        "sentinel_username": {"redis_type": ["sentinel"]},
        "sentinel_password": {"redis_type": ["sentinel"]},
    },
))]
pub(crate) struct RedisSettings {
    /// # Deployment
    /// How Redis is run.
    pub(super) redis_type: RedisType,
    /// # Server
    /// For a single server. Default port: 6379.
    pub(super) server: ServerAddress<6379>,
    /// # Servers
    /// Some of the sentinels or of the cluster's nodes. Default port: 6379.
    pub(super) servers: ServerAddresses<6379>,
    /// # Master name
    /// The name under which the sentinels know the master.
    pub(super) sentinel: String,
    /// # Sentinel user
    /// If the sentinels ask for a login.
    pub(super) sentinel_username: String,
    /// # Sentinel password
    pub(super) sentinel_password: SecretSource,
    /// # User
    /// Optional. Read-only access is enough.
    pub(super) username: String,
    /// # Password
    pub(super) password: SecretSource,
    /// # Database
    /// The number of the database.
    #[schemars(range(min = 0, max = 65_535))]
    pub(super) database: u32,
    /// # Command
    /// Such as `HMGET user:${username} password_hash salt is_superuser`, or `GET` for a JSON object or a bare hash.
    pub(super) cmd: String,
    /// `cmd`, once it is checked.
    #[serde(skip)]
    pub(super) command: RedisCommand,
    /// # Query timeout
    /// How long Redis may take for one command.
    pub(super) query_timeout: LookupTimeout,
    /// # TLS
    #[serde(deserialize_with = "nested")]
    pub(super) ssl: Ssl,
    #[serde(flatten)]
    pub(super) hashes: HashSettings,
    #[serde(flatten)]
    pub(super) remote: RemoteSettings,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-labels" = {"single": "Single server", "sentinel": "Sentinel", "cluster": "Cluster"}))]
pub(super) enum RedisType {
    #[default]
    Single,
    Sentinel,
    Cluster,
}

impl Fields for RedisSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        self.check_connection(violations);
        match RedisCommand::parse(&self.cmd) {
            Ok(command) => self.command = command,
            Err(why) => violations.push(Violation::new("cmd", why)),
        }
    }
}

impl RedisSettings {
    pub(super) fn check_connection(&self, violations: &mut Vec<Violation>) {
        let is_single = self.redis_type == RedisType::Single;
        let is_sentinel = self.redis_type == RedisType::Sentinel;
        let has_user = !self.sentinel_username.is_empty();
        let has_password = !self.sentinel_password.is_empty();
        let fields = [
            DependentField::required("server", !self.server.host.is_empty(), is_single),
            DependentField::required("servers", !self.servers.is_empty(), !is_single),
            DependentField::required("sentinel", !self.sentinel.is_empty(), is_sentinel),
            DependentField::optional("sentinel_username", has_user, is_sentinel),
            DependentField::optional("sentinel_password", has_password, is_sentinel),
        ];
        check_dependent("redis_type", &fields, violations);
        if self.redis_type == RedisType::Cluster && self.database != 0 {
            violations.push(Violation::new("database", "must be 0: a cluster has no other"));
        }
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::fields::{read, to_json};
    use serde_json::{Value, json};

    use super::RedisSettings;

    fn faulty(settings: &Value) -> Vec<String> {
        let violations = read::<RedisSettings>(settings).err().unwrap_or_default();
        violations.into_iter().map(|violation| violation.field).collect()
    }

    #[test]
    fn every_deployment_has_its_own_fields() {
        let cmd = "HMGET mqtt_user:${username} password_hash salt";
        for settings in [
            json!({"redis_type": "single", "server": "127.0.0.1:6379", "cmd": cmd, "database": 1.0}),
            json!({
                "redis_type": "sentinel", "servers": "a:26379,b", "sentinel": "mymaster", "cmd": cmd,
                "sentinel_username": "s", "sentinel_password": "p",
            }),
            json!({"redis_type": "cluster", "servers": ["a", "b:7000"], "cmd": cmd}),
        ] {
            let filled = to_json(&read::<RedisSettings>(&settings).ok().unwrap());
            assert_eq!(filled["query_timeout"], 5);
            assert_eq!(to_json(&read::<RedisSettings>(&filled).ok().unwrap()), filled);
        }
    }

    #[test]
    fn every_violation_is_named() {
        assert_eq!(faulty(&json!({})), ["cmd", "server"]);
        let wrong = json!({
            "redis_type": "cluster", "server": "a", "sentinel": "m", "database": 3, "cmd": "SET k v",
        });
        assert_eq!(faulty(&wrong), ["server", "servers", "sentinel", "database", "cmd"]);
        let wrong = json!({"redis_type": "sentinel", "servers": "a:b", "cmd": "GET k", "ssl": {"x": 1}});
        assert_eq!(faulty(&wrong), ["servers", "ssl.x", "sentinel"]);
    }
}
