//! What an API key is limited to.

use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::clock::Timestamp;
use super::encoding::{Since, is_unset};

/// Limits of an API key within its role. `None` sets no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyScope {
    pub chain: Option<String>,
    /// One authenticator of `chain`.
    pub authenticator: Option<String>,
    pub adapter: Option<Adapter>,
    /// The addresses from which the key works. An empty list allows all.
    pub networks: Vec<IpNet>,
    pub expires_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<2>")]
    pub namespace: Option<String>,
    /// Whether a key that has a namespace may write rules that allow topics that do not begin with the namespace.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<2>")]
    pub any_topic: bool,
}

impl KeyScope {
    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.expires_at.is_some_and(|end| end <= now)
    }

    pub fn allows_address(&self, address: IpAddr) -> bool {
        self.networks.is_empty()
            || self
                .networks
                .iter()
                .any(|network| network.contains(&address.to_canonical()))
    }

    /// Whether the key may use an authenticator, or with `None` the whole chain.
    pub fn allows(&self, chain: &str, authenticator: Option<&str>) -> bool {
        self.chain.as_ref().is_none_or(|own| own == chain)
            && (self.authenticator.is_none() || self.authenticator.as_deref() == authenticator)
    }

    pub fn allows_namespace(&self, namespace: &str) -> bool {
        self.namespace.as_ref().is_none_or(|own| own == namespace)
    }

    /// Whether another key works no longer than this one, and from no other addresses.
    pub fn includes(&self, other: &Self) -> bool {
        let is_inside = |network| self.networks.iter().any(|own| own.contains(network));
        let has_networks =
            self.networks.is_empty() || !other.networks.is_empty() && other.networks.iter().all(is_inside);
        has_networks && self.expires_at.is_none_or(|end| other.has_expired(end))
    }
}

/// A protocol on the adapters' port. It is stored, so new ones go to the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Adapter {
    Emqx,
    Envoy,
    ForwardAuth,
    FreeRadius,
    GoAuth,
    Mosquitto,
    RabbitMq,
    VerneMq,
}

impl Adapter {
    pub const ALL: [Self; 8] = [
        Self::Emqx,
        Self::Envoy,
        Self::ForwardAuth,
        Self::FreeRadius,
        Self::GoAuth,
        Self::Mosquitto,
        Self::RabbitMq,
        Self::VerneMq,
    ];

    /// The start of the adapter's paths, and the default listener of its logins.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Emqx => "emqx",
            Self::Envoy => "envoy",
            Self::ForwardAuth => "forward-auth",
            Self::FreeRadius => "freeradius",
            Self::GoAuth => "go-auth",
            Self::Mosquitto => "mosquitto",
            Self::RabbitMq => "rabbitmq",
            Self::VerneMq => "vernemq",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|adapter| adapter.name() == name)
    }
}
