//! What an API key is limited to.

use serde::{Deserialize, Serialize};

/// Limits of an API key within its role. `None` sets no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyScope {
    pub chain: Option<String>,
    pub adapter: Option<Adapter>,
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

    /// The start of its paths, and the default listener of its logins.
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
