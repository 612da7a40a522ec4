//! The two names of a client: its user name and its client ID.

use serde::{Deserialize, Serialize};

use crate::auth::{ClientNames, ClientSelector, RuleSetKind};

/// Which value of a client is the user ID.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-labels" = {"username": "Username", "clientid": "Client ID"}))]
pub enum NameKind {
    #[default]
    Username,
    ClientId,
}

impl NameKind {
    pub const fn noun(self) -> &'static str {
        match self {
            Self::Username => "user name",
            Self::ClientId => "client ID",
        }
    }

    /// Selects the clients that have this name.
    pub const fn select(self, name: String) -> ClientSelector {
        match self {
            Self::Username => ClientSelector::Username(name),
            Self::ClientId => ClientSelector::ClientId(name),
        }
    }

    /// Returns the client's name of this kind.
    pub const fn pick(self, names: ClientNames<'_>) -> &str {
        match self {
            Self::Username => names.username,
            Self::ClientId => names.client_id,
        }
    }
}

impl From<NameKind> for RuleSetKind {
    fn from(kind: NameKind) -> Self {
        match kind {
            NameKind::Username => Self::Username,
            NameKind::ClientId => Self::ClientId,
        }
    }
}
