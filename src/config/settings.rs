//! The sections of the configuration, and its reference.

use std::path::PathBuf;

use portcullis_server::login::DEFAULT_TABLE_BYTES;
use serde::{Deserialize, Serialize};

/// A configuration file with all keys, their defaults and explanations.
pub const REFERENCE: &str = include_str!("../../deploy/portcullis.toml");

/// The whole configuration, with a field for each section.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    pub node: NodeSettings,
    pub api: portcullis_server::api::Settings,
    pub peer: portcullis_server::api::PeerSettings,
    pub http: portcullis_cluster::net::HttpSettings,
    pub adapters: portcullis_server::adapters::Settings,
    pub dashboard: portcullis_dashboard::Settings,
    pub cluster: portcullis_cluster::Settings,
    pub secrets: portcullis_cluster::SecretsSettings,
    pub audit: portcullis_server::audit::Settings,
    pub raft: portcullis_cluster::raft::Settings,
    pub store: portcullis_store::Settings,
    pub journal: portcullis_store::journal::Settings,
    pub backends: portcullis_backends::Settings,
    pub admin: portcullis_server::admin::Settings,
    pub site: portcullis_server::admin::SiteSettings,
    pub hash: portcullis_hash::Settings,
    pub telemetry: portcullis_server::telemetry::Settings,
}

/// The identity of a node and its data folder.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeSettings {
    /// The id that a new node prefers. 0: that of its address in `cluster.initial_nodes`, or else a free one.
    pub id: u64,
    pub data_dir: PathBuf,
    /// With less free disk space the node accepts no writes.
    pub min_free_bytes: u64,
    /// How long a node behind a load balancer goes on answering after it was told to stop.
    pub drain_ms: u64,
    /// The memory for the logins that answer later questions without a ticket.
    pub remembered_logins_mib: usize,
}

impl Default for NodeSettings {
    fn default() -> Self {
        Self {
            id: 0,
            data_dir: PathBuf::from("/var/lib/portcullis"),
            min_free_bytes: 256 << 20,
            drain_ms: 5000,
            remembered_logins_mib: DEFAULT_TABLE_BYTES >> 20,
        }
    }
}

impl Settings {
    /// The keys with values that weaken the protection.
    pub fn weak_settings(&self) -> Vec<String> {
        let keys = [
            ("api.allow_plain_text", self.api.allow_plain_text),
            ("http.allow_plain_text", self.http.allow_plain_text),
            ("adapters.allow_plain_text", self.adapters.allow_plain_text),
            ("audit.on_failure", self.audit.drops_events()),
            ("hash.cache_saved", self.hash.cache_saved),
        ];
        keys.into_iter()
            .filter(|(_, is_weak)| *is_weak)
            .map(|(key, _)| key.to_owned())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use toml::Table;

    use super::*;

    #[test]
    fn the_reference_has_all_keys_with_their_defaults() {
        let defaults = Settings::default();
        let reference: Table = toml::from_str(REFERENCE).unwrap();
        assert_eq!(reference, Table::try_from(defaults).unwrap());
    }

    #[test]
    fn the_reference_explains_each_key() {
        let lines: Vec<_> = REFERENCE.lines().collect();
        for pair in lines.windows(2) {
            let is_key = pair[1].contains(" = ") && !pair[1].starts_with('#');
            assert!(!is_key || pair[0].starts_with("# "), "`{}` is not explained", pair[1]);
        }
    }
}
