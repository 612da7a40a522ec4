//! Settings of MongoDB.

use portcullis_model::fields::{
    BoundedDuration, DependentField, Fields, KEEPS_SECRETS, Violation, check_dependent, ignored, marked, nested,
    required, section,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::document::DocumentFields;
use super::filter;
use crate::connections::address::{ServerAddress, ServerAddresses};
use crate::connections::ssl::{Ssl, Verify};
use crate::lookups::spelling::NameMatching;
use crate::passwords::check::HashSettings;
use crate::resilience::{LookupTimeout, RemoteSettings};
use crate::secrets::values::SecretSource;
use crate::settings::expected;

/// # MongoDB
/// Users in one server, a replica set, or a sharded cluster.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(
    transform = required(&["database", "collection", "filter"]),
    transform = marked(KEEPS_SECRETS, &["r_mode", "collection", "filter", "name_matching", "topology"]),
    transform = section("Connections", &["r_mode", "srv_record", "query_timeout"]),
    transform = ignored(&["use_legacy_protocol", "w_mode"]),
)]
#[schemars(extend(
    "x-summary" = "Finds users with a filter",
    "x-basic" = [
        "mongo_type", "server", "servers", "replica_set_name", "database", "username", "password", "ssl.enable", "collection",
        "filter", "password_hash_algorithm",
    ],
    "x-expects" = expected::account("Fields"),
    "examples" = [{
        "server": "mongodb.internal:27017", "database": "mqtt", "username": "portcullis", "password": "file:mongodb-password",
        "collection": "users", "filter": {"username": "${username}"},
        "password_hash_algorithm": {"name": "sha256", "salt_position": "suffix"},
    }],
    "x-initial" = {"collection": "users", "filter": {"username": "${username}"}},
    "x-when" = {
        "server": {"mongo_type": ["single"]},
        "servers": {"mongo_type": ["rs", "sharded"]},
        "replica_set_name": {"mongo_type": ["rs"]},
    },
))]
pub(crate) struct MongoSettings {
    /// # Deployment
    /// How MongoDB is run.
    pub(super) mongo_type: MongoType,
    /// # Server
    /// For a single server. Default port: 27017.
    pub(super) server: ServerAddress<27017>,
    /// # Servers
    /// Some members of the replica set, or some routers. Default port: 27017.
    pub(super) servers: ServerAddresses<27017>,
    /// # Replica set
    /// The name of the replica set.
    pub(super) replica_set_name: String,
    /// # Read mode
    /// Secondaries may lag behind.
    pub(super) r_mode: ReadMode,
    /// # SRV record
    /// Finds the servers through the DNS name in the first address.
    pub(super) srv_record: bool,
    /// # Database
    /// The database with the users.
    pub(super) database: String,
    /// # Collection
    /// One document for each user.
    pub(super) collection: String,
    /// # Authentication database
    /// Where MongoDB keeps the user of this connection. Default: `admin`.
    pub(super) auth_source: String,
    /// # User
    /// Optional. Read-only access is enough.
    pub(super) username: String,
    /// # Password
    pub(super) password: SecretSource,
    /// # Filter
    /// Finds the document of a client, such as `{"username": "${username}"}`.
    pub(super) filter: Map<String, Value>,
    /// # Name matching
    /// How a client's name may differ from the stored one. Without a choice, it must be equal.
    pub(super) name_matching: Option<NameMatching>,
    /// # Topology
    /// How the driver watches the servers.
    #[serde(deserialize_with = "nested")]
    pub(super) topology: Topology,
    /// # Query timeout
    /// How long MongoDB may take for one query.
    pub(super) query_timeout: LookupTimeout,
    /// # TLS
    #[serde(deserialize_with = "nested")]
    pub(super) ssl: Ssl,
    #[serde(flatten)]
    pub(super) document: DocumentFields,
    #[serde(flatten)]
    pub(super) hashes: HashSettings,
    #[serde(flatten)]
    pub(super) remote: RemoteSettings,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-labels" = {"single": "Single server", "rs": "Replica set", "sharded": "Sharded cluster"}))]
pub(super) enum MongoType {
    #[default]
    Single,
    Rs,
    Sharded,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-labels" = {"master": "Primary only", "slave_ok": "Also secondaries"}))]
pub(super) enum ReadMode {
    #[default]
    Master,
    SlaveOk,
}

/// How the driver watches the servers. Numbers without a unit count milliseconds, as the names say.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(description = "", transform = ignored(&[
    "connect_timeout_ms", "max_overflow", "min_heartbeat_frequency_ms", "overflow_check_period", "overflow_ttl", "pool_size",
    "socket_timeout_ms", "wait_queue_timeout_ms",
]))]
pub(super) struct Topology {
    /// # Selection timeout
    /// How long to look for a usable server. Default: half the query timeout.
    pub(super) server_selection_timeout_ms: Option<BoundedDuration<10, 300_000, 0, 1>>,
    /// # Heartbeat
    /// How often the driver checks each server.
    pub(super) heartbeat_frequency_ms: Option<BoundedDuration<500, 3_600_000, 0, 1>>,
    /// # Latency window
    /// Servers that respond later than the fastest by more than this are not used.
    pub(super) local_threshold_ms: Option<BoundedDuration<0, 60_000, 0, 1>>,
}

impl Fields for Topology {}

impl Fields for MongoSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        self.check_connection(violations);
        filter::check(&self.filter, violations);
        self.document.check(violations);
    }
}

impl MongoSettings {
    pub(super) fn check_connection(&self, violations: &mut Vec<Violation>) {
        let is_single = self.mongo_type == MongoType::Single;
        let is_set = self.mongo_type == MongoType::Rs;
        let fields = [
            DependentField::required("server", !self.server.host.is_empty(), is_single),
            DependentField::required("servers", !self.servers.is_empty(), !is_single),
            DependentField::required("replica_set_name", !self.replica_set_name.is_empty(), is_set),
        ];
        check_dependent("mongo_type", &fields, violations);
        if self.username.is_empty() && !self.password.is_empty() {
            violations.push(Violation::new("username", "is required with a `password`"));
        }
        if !self.ssl.server_name_indication.is_empty() {
            let why = "must not be given: the driver expects the host in the certificate";
            violations.push(Violation::new("ssl.server_name_indication", why));
        }
        if self.ssl.verify == Verify::VerifyCa {
            let why = "must not be `verify_ca`: the driver expects the host in the certificate";
            violations.push(Violation::new("ssl.verify", why));
        }
        let names: [(_, _, &[char]); 2] = [
            ("database", &self.database, &['\0', '.', '$', '/', '\\', ' ', '"']),
            ("collection", &self.collection, &['\0', '$']),
        ];
        for (field, name, forbidden) in names {
            if name.contains(forbidden) {
                violations.push(Violation::new(
                    field,
                    "has a character that is not allowed in such names",
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use portcullis_model::fields::{read, to_json};
    use serde_json::{Value, json};

    use super::MongoSettings;

    fn faulty(settings: &Value) -> Vec<String> {
        let violations = read::<MongoSettings>(settings).err().unwrap_or_default();
        violations.into_iter().map(|violation| violation.field).collect()
    }

    #[test]
    fn every_deployment_has_its_own_fields() {
        let single = json!({
            "mongo_type": "single", "server": "127.0.0.1:27017", "database": "mqtt", "collection": "users",
            "filter": {"username": "${username}"}, "w_mode": "unsafe", "use_legacy_protocol": "auto",
            "topology": {"pool_size": 8, "server_selection_timeout_ms": "30s", "heartbeat_frequency_ms": 200_000.0},
            "username": "emqx", "password": "public", "auth_source": "admin", "pool_size": 8,
        });
        let settings = read::<MongoSettings>(&single).ok().unwrap();
        assert_eq!(
            settings.topology.heartbeat_frequency_ms.as_deref(),
            Some(&Duration::from_secs(200))
        );
        let filled = to_json(&settings);
        assert_eq!((&filled["salt_field"], filled.get("w_mode")), (&json!("salt"), None));
        assert_eq!(to_json(&read::<MongoSettings>(&filled).ok().unwrap()), filled);
        let set = json!({
            "mongo_type": "rs", "servers": "a:1,b", "replica_set_name": "rs0", "r_mode": "slave_ok", "database": "mqtt",
            "collection": "users", "filter": {"username": "${username}"}, "srv_record": false,
        });
        assert!(faulty(&set).is_empty());
    }

    #[test]
    fn every_violation_is_named() {
        assert_eq!(faulty(&json!({})), ["database", "collection", "filter", "server"]);
        let wrong = json!({
            "mongo_type": "rs", "server": "a", "password": "x", "database": "a.b", "collection": "$c",
            "filter": {"$where": "1"}, "topology": {"local_threshold_ms": "x", "y": 1},
            "ssl": {"server_name_indication": "other"}, "salt_field": "$x",
        });
        assert_eq!(
            faulty(&wrong),
            [
                "topology.local_threshold_ms",
                "topology.y",
                "server",
                "servers",
                "replica_set_name",
                "username",
                "ssl.server_name_indication",
                "database",
                "collection",
                "filter.$where",
                "salt_field",
            ]
        );
    }
}
