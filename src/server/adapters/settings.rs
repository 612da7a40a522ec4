//! Settings of the adapters.

use std::path::PathBuf;

use portcullis_cluster::net::TlsSettings;
use serde::{Deserialize, Serialize};

/// The port for brokers and proxies.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Address; empty to disable.
    pub listen: String,
    pub tls: TlsSettings,
    /// Whether other machines may reach the port without TLS.
    pub allow_plain_text: bool,
    /// IPv6 addresses count by /64 prefix.
    pub max_connections_per_address: usize,
    pub idle_timeout_s: u64,
    /// The longest time for a decision.
    pub timeout_ms: u64,
    pub nats: NatsSettings,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:7603".into(),
            tls: TlsSettings::default(),
            allow_plain_text: false,
            max_connections_per_address: 4096,
            idle_timeout_s: 300,
            timeout_ms: 4000,
            nats: NatsSettings::default(),
        }
    }
}

/// The connection on which this node answers the auth callouts of NATS.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NatsSettings {
    /// URLs; empty to disable.
    pub servers: Vec<String>,
    /// Contains `USER:PASSWORD`, or the seed of a user's NKey.
    pub credentials_file: PathBuf,
    /// Contains the seed of the account NKey that signs the responses.
    pub issuer_seed_file: PathBuf,
    /// CA certificates of the servers; empty for those of the system.
    pub ca_file: PathBuf,
    /// The NATS account of allowed clients.
    pub account: String,
}

impl Default for NatsSettings {
    fn default() -> Self {
        Self {
            servers: Vec::new(),
            credentials_file: PathBuf::new(),
            issuer_seed_file: PathBuf::new(),
            ca_file: PathBuf::new(),
            account: "$G".into(),
        }
    }
}
