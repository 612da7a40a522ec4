//! Settings of the cluster: its initial nodes, and timeouts between nodes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use portcullis_model::auth::NoAuthenticator;
use serde::{Deserialize, Serialize};

/// The section `cluster` of the configuration.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// The nodes that form a cluster by themselves: node id = peer address.
    pub initial_nodes: BTreeMap<String, String>,
    /// Contains the secret that the initial nodes share.
    pub secret_file: PathBuf,
    /// The peer address of the node that has issued the join token.
    pub join: String,
    pub join_token_file: PathBuf,
    /// Whether this node stays a learner after it has joined.
    pub learner: bool,
    /// The first value of the cluster setting with this name.
    pub no_authenticator: NoAuthenticator,
    /// Longest time for a write, in milliseconds.
    pub write_timeout_ms: u64,
    /// How often a node asks the leader whether it is up to date, in milliseconds.
    pub freshness_probe_ms: u64,
    /// After this time the cluster draws a new key for the states of SCRAM exchanges, in seconds; at least 15.
    pub exchange_key_s: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            initial_nodes: BTreeMap::new(),
            secret_file: PathBuf::new(),
            join: String::new(),
            join_token_file: PathBuf::new(),
            learner: false,
            no_authenticator: NoAuthenticator::default(),
            write_timeout_ms: 5000,
            freshness_probe_ms: 500,
            exchange_key_s: 86_400,
        }
    }
}

impl Settings {
    /// The id of the initial node with this peer address.
    pub fn initial_id(&self, address: &str) -> Option<u64> {
        let (id, _) = self.initial_nodes.iter().find(|(_, listed)| *listed == address)?;
        id.parse().ok()
    }

    /// Says why a new node with this peer address could neither form a cluster with the initial nodes nor join one.
    pub fn check_listed(&self, address: &str) -> Result<(), String> {
        if self.initial_id(address).is_some() || !self.join.is_empty() {
            return Ok(());
        }
        Err(format!(
            "the peer address of this node is `{address}`, which is not in `cluster.initial_nodes`: set `peer.advertise` to its \
             address as the list spells it, or start a node that is added later with a join token"
        ))
    }

    pub(super) fn initial_ids(&self) -> impl Iterator<Item = u64> {
        self.initial_nodes.keys().filter_map(|id| id.parse().ok())
    }

    pub(super) fn write_timeout(&self) -> Duration {
        Duration::from_millis(self.write_timeout_ms)
    }

    /// An interval of zero would be a busy loop.
    pub(super) fn freshness_probe(&self) -> Duration {
        Duration::from_millis(self.freshness_probe_ms.max(10))
    }
}
