//! Settings that all backends beyond this node share.

use portcullis_model::fields::{BoundedDuration, KEEPS_SECRETS, ignored, marked, nested, section};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::cache::CacheSettings;
use crate::settings::login_age::{LoginAge, MAX_LOGIN_AGE};

/// Timeout of one lookup. EMQX calls it `query_timeout` or `request_timeout`, so it is a field of each backend.
pub(crate) type LookupTimeout = BoundedDuration<10, 60_000, 5_000>;

const ALL: &[&str] = &[
    "pool_size",
    "max_waiting",
    "connect_timeout",
    "probe_interval",
    "on_missing_value",
    MAX_LOGIN_AGE,
    "cache",
];

/// How a backend is reached.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(
    transform = marked(KEEPS_SECRETS, ALL),
    transform = section("Connections", &["pool_size", "max_waiting", "connect_timeout", "probe_interval"]),
    transform = ignored(&["auto_reconnect"]),
)]
pub(crate) struct RemoteSettings {
    /// # Pool size
    /// Lookups that each node runs at once.
    #[schemars(range(min = 1, max = 1024))]
    pub(crate) pool_size: usize,
    /// # Queue length
    /// Lookups that may wait on each node. Further logins fail at once.
    #[schemars(range(min = 0, max = 65_536))]
    pub(crate) max_waiting: usize,
    /// # Connect timeout
    /// How long opening a connection may take.
    pub(crate) connect_timeout: BoundedDuration<10, 60_000, 15_000>,
    /// # Probe interval
    /// How often each node checks that the backend answers.
    pub(crate) probe_interval: BoundedDuration<1_000, 3_600_000, 10_000>,
    /// # Missing values
    /// What happens if a client has no value for a placeholder.
    pub(crate) on_missing_value: OnMissingValue,
    /// # Longest login
    /// Optional. A client must log in again within this time, so that changes in the backend reach it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_login_age: Option<LoginAge>,
    /// # Cache
    /// Results on each node. Changes in the backend take effect when they expire.
    #[serde(deserialize_with = "nested")]
    pub(crate) cache: CacheSettings,
}

/// What to do if a client has no value for a placeholder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-labels" = {"empty": "Use an empty text", "skip": "Skip this step"}))]
pub(crate) enum OnMissingValue {
    #[default]
    Empty,
    Skip,
}

impl Default for RemoteSettings {
    fn default() -> Self {
        Self {
            pool_size: 8,
            max_waiting: 1024,
            connect_timeout: BoundedDuration::default(),
            probe_interval: BoundedDuration::default(),
            on_missing_value: OnMissingValue::default(),
            max_login_age: None,
            cache: CacheSettings::default(),
        }
    }
}
