//! Configuration of the node for authenticators.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::connections::egress::{DENIED, DeniedAddresses, SecretHosts};

/// The section `backends` of the configuration.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Folder with the secrets that authenticators name as `file:NAME`. Empty: `secrets` in the data folder.
    pub secrets_dir: PathBuf,
    pub secret_hosts: SecretHosts,
    pub deny_addresses: Vec<IpNet>,
}

impl Default for Settings {
    fn default() -> Self {
        // Unspecified, link-local and multicast addresses.
        let denied = [
            "0.0.0.0/8",
            "169.254.0.0/16",
            "224.0.0.0/4",
            "::/128",
            "fe80::/10",
            "ff00::/8",
        ];
        Self {
            secrets_dir: PathBuf::new(),
            secret_hosts: SecretHosts::new(),
            deny_addresses: denied.iter().flat_map(|network| network.parse()).collect(),
        }
    }
}

impl Settings {
    /// From now on, the backends of this process avoid the denied addresses and the node's `own` ports.
    pub fn restrict_connections(&self, own: Vec<SocketAddr>) {
        let denied = DeniedAddresses {
            networks: self.deny_addresses.clone(),
            own,
        };
        DENIED.store(Some(denied.into()));
    }

    /// The folder with secrets.
    pub fn secrets_dir(&self, data_dir: &Path) -> PathBuf {
        if self.secrets_dir.as_os_str().is_empty() {
            data_dir.join("secrets")
        } else {
            self.secrets_dir.clone()
        }
    }
}
