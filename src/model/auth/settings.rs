//! The settings of the whole cluster.

use std::time::Duration;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::blocking::ban::network_name;
use super::blocking::guess::GuessLimit;
use super::clock::Timestamp;
use super::encoding::{Since, is_unset};
use super::logins::address::parse_address;

/// The decision of a chain without an enabled authenticator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NoAuthenticator {
    /// The default, as in EMQX.
    #[default]
    Allow,
    Deny,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSettings {
    pub no_authenticator: NoAuthenticator,
    /// Whether clients get the exact reason of a denial.
    pub detailed_reasons: bool,
    /// A node answers UNAVAILABLE if its data can be older than this.
    #[serde(with = "crate::auth::encoding::duration")]
    pub max_staleness: Duration,
    /// An operator's session ends after this time without requests.
    #[serde(with = "crate::auth::encoding::duration")]
    pub session_idle: Duration,
    /// The longest time that an operator's session lasts.
    #[serde(with = "crate::auth::encoding::duration")]
    pub session_lifetime: Duration,
    /// Raft index of the last change; 0 if there was none.
    pub revision: u64,
    pub updated_at: Timestamp,
    pub updated_by: String,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<2>")]
    pub guess_limit: GuessLimit,
    /// The addresses in these networks have no limit on wrong passwords. The limits of names still apply.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<3>")]
    pub exempt_networks: Vec<IpNet>,
    /// Mosquitto admits returning devices also while it reaches no node.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub admit_during_outage: bool,
}

impl ClusterSettings {
    /// Whether an address, as a broker writes it, is in one of the exempt networks.
    pub fn exempts(&self, address: &str) -> bool {
        if self.exempt_networks.is_empty() {
            return false;
        }
        parse_address(address)
            .is_some_and(|address| self.exempt_networks.iter().any(|network| network.contains(&address)))
    }

    /// The exempt networks as operators write them.
    pub fn exempt_network_names(&self) -> Vec<String> {
        self.exempt_networks.iter().copied().map(network_name).collect()
    }
}

impl Default for ClusterSettings {
    fn default() -> Self {
        Self {
            no_authenticator: NoAuthenticator::default(),
            detailed_reasons: false,
            max_staleness: Duration::from_secs(300),
            session_idle: Duration::from_secs(30 * 60),
            session_lifetime: Duration::from_secs(12 * 3600),
            revision: 0,
            updated_at: Timestamp::default(),
            updated_by: String::new(),
            guess_limit: GuessLimit::default(),
            exempt_networks: Vec::new(),
            admit_during_outage: false,
        }
    }
}
